//! Runs each fuzz target on its whole corpus, and then on random mutations of it.
//!
//! ```text
//! mutate [SECONDS [SEED]]      mutated copies for this time for each target
//! ```
//!
//! Each target's seed inputs are written to its corpus first. Any input that causes a failure is
//! saved there too.

use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fs, panic};

use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_pcg::Pcg64;

use phalanx_fuzz::TARGETS;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1).map(|arg| arg.parse());
    let seconds = args.next().transpose()?.unwrap_or(0);
    let seed = args.next().transpose()?.unwrap_or_else(rand::random);
    println!("seed {seed}");
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    for target in TARGETS {
        let folder = corpus.join(target.name);
        fs::create_dir_all(&folder)?;
        for (index, seed) in (target.seeds)().iter().enumerate() {
            fs::write(folder.join(format!("seed-{index}")), seed)?;
        }
        let mut files = Vec::new();
        for entry in fs::read_dir(&folder)? {
            files.push(entry?.path());
        }
        files.sort();
        let mut inputs = Vec::new();
        for file in files {
            println!("{}", file.display());
            inputs.push(fs::read(&file)?);
            (target.run)(&inputs[inputs.len() - 1]);
        }
        let mut rng = Pcg64::seed_from_u64(seed);
        let mut count = 0u64;
        #[expect(clippy::disallowed_methods, reason = "the time is real")]
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(seconds) {
            let input = mutate(&mut rng, &inputs);
            if panic::catch_unwind(|| (target.run)(&input)).is_err() {
                let file = folder.join(format!("broken-{seed}-{count}"));
                fs::write(&file, input)?;
                return Err(format!("{} is broken by {}", target.name, file.display()).into());
            }
            count += 1;
        }
        println!(
            "{}: {} inputs, {count} mutated copies",
            target.name,
            inputs.len()
        );
    }
    Ok(())
}

/// Picks an input and overwrites a few random bytes, sometimes splicing in the tail of another
/// input first.
fn mutate(rng: &mut Pcg64, inputs: &[Vec<u8>]) -> Vec<u8> {
    let mut pick = || inputs.choose(rng).cloned().unwrap_or_default();
    let mut input = pick();
    let other = pick();
    if rng.random_bool(0.3) {
        input.truncate(rng.random_range(0..=input.len()));
        input.extend(&other[rng.random_range(0..=other.len())..]);
    }
    for _ in 0..rng.random_range(0..8) {
        if let Some(last_index) = input.len().checked_sub(1) {
            input[rng.random_range(0..=last_index)] = rng.random();
        }
    }
    input
}
