#!/usr/bin/env python3
"""Checks the authentication model against every attacker and weakening in `experiments.py`.

    tests/model/check.py

Requires the E theorem prover (Debian's `eprover` package). To ask whether a goal is reachable, we
give E the model and the goal's negation. A contradiction means that the goal is reachable. If E
instead derives every consequence without finding one, it isn't. Any other outcome is an error.
"""

import re
import shutil
import subprocess
import sys
from pathlib import Path

from experiments import ATTACKERS, REDUNDANCIES, WEAKENINGS

MODEL = Path(__file__).with_name("authentication.lop")

PROVER = [
    "eprover",
    "--lop-in",
    "--silent",
    # A query normally takes well under a second.
    "--cpu-limit=60",
    # This makes E work forwards from the facts. With most other strategies, it doesn't finish.
    "--literal-selection-strategy=SelectMaxLComplexAvoidPosPred",
]
# In seconds. This only matters if the prover hangs without using the CPU.
PROVER_TIMEOUT = 600

# E's exit code and SZS status for each of its two conclusive answers.
REACHABLE = (0, ["Unsatisfiable"])
UNREACHABLE = (1, ["Satisfiable"])


class CheckError(Exception):
    """Raised when an experiment can't be carried out, and so says nothing about the protocol."""


def load_model():
    """Returns the model without comments or line breaks, so that edits only match its clauses."""
    clauses = re.sub(r"#.*", "", MODEL.read_text(encoding="utf-8"))
    return " ".join(clauses.split())


def apply_edits(model, edits):
    for edit in edits:
        count = model.count(edit.old)
        if count != 1:
            raise CheckError(
                f"expected `{edit.old}` once in {MODEL.name}, found it {count} times; "
                "update the edit in experiments.py"
            )
        model = model.replace(edit.old, edit.new)
    return model


def goal_names(model, kind):
    """Returns the names of the model's `attack` or `honest_run` goals."""
    names = sorted(set(re.findall(rf"\b{kind}\((\w+)\) <-", model)))
    if not names:
        raise CheckError(f"{MODEL.name} defines no {kind} goals")
    return names


def reaches_any(model, kind, names):
    """Asks the prover whether at least one of the named goals is reachable."""
    negated_goals = "".join(f" <- {kind}({name})." for name in names)
    # With one clause per line, E's syntax errors give the number of the clause.
    problem = (model + negated_goals).replace(". ", ".\n")
    try:
        prover = subprocess.run(
            PROVER, input=problem, capture_output=True, text=True, timeout=PROVER_TIMEOUT
        )
    except subprocess.TimeoutExpired:
        raise CheckError(f"the prover didn't finish within {PROVER_TIMEOUT} s") from None

    answer = (prover.returncode, re.findall(r"SZS status (\w+)", prover.stdout))
    if answer not in (REACHABLE, UNREACHABLE):
        raise CheckError(
            f"the prover exited with code {prover.returncode} and no answer for "
            f"{', '.join(names)}:\n{prover.stdout}{prover.stderr}"
        )
    return answer == REACHABLE


def reachable_goals(model, kind, names):
    """Returns those of the named goals that are reachable."""
    return [name for name in names if reaches_any(model, kind, [name])]


def find_discrepancies(model, keys, expected):
    """Lists the ways in which a model differs from allowing the honest runs and `expected` only."""
    runs = goal_names(model, "honest_run")
    possible = reachable_goals(model, "honest_run", runs)
    discrepancies = [f"honest run {run} is unreachable" for run in runs if run not in possible]

    model += "".join(f" holds({key})." for key in keys)
    found = reachable_goals(model, "attack", expected)
    discrepancies += [f"attack {name} wasn't found" for name in expected if name not in found]

    # One query normally rules out all the other attacks.
    forbidden = [name for name in goal_names(model, "attack") if name not in expected]
    if reaches_any(model, "attack", forbidden):
        found = reachable_goals(model, "attack", forbidden)
        discrepancies.append(f"found unexpected attacks: {', '.join(found)}")
    return discrepancies


def check_coverage(model):
    """Requires each weakening to enable an attack, and each attack to be enabled by a weakening."""
    enabled = set()
    for weakening in WEAKENINGS:
        new_attacks = set(weakening.new_attacks) - set(weakening.attacker.attacks)
        if not new_attacks:
            raise CheckError(f"the weakening `{weakening.name}` must enable a new attack")
        enabled |= new_attacks
    # A mistyped goal would otherwise be unreachable in every experiment, and so always pass.
    for name in goal_names(model, "attack"):
        if name not in enabled:
            raise CheckError(f"no weakening enables the attack {name}; add one to experiments.py")


def run_experiment(model, attacker, summary, edits=(), new_attacks=()):
    """Prints an experiment's result and returns whether it went as expected."""
    try:
        expected = [*attacker.attacks, *new_attacks]
        discrepancies = find_discrepancies(apply_edits(model, edits), attacker.keys, expected)
    except CheckError as error:
        discrepancies = [str(error)]
    print(f"  {'FAILED' if discrepancies else 'ok':6} {summary}", flush=True)
    for discrepancy in discrepancies:
        print(f"         error: {discrepancy}", flush=True)
    return not discrepancies


def main():
    if not shutil.which(PROVER[0]):
        raise CheckError(
            "eprover is missing; run `.ci/run install` as root or install the E theorem prover"
        )
    model = load_model()
    check_coverage(model)
    results = []

    print("Attackers, and what each achieves against the protocol:")
    for attacker in ATTACKERS:
        summary = f"{attacker.name}: {', '.join(attacker.attacks) or 'nothing'}"
        results.append(run_experiment(model, attacker, summary))

    print("Weakenings, and the attacks that each enables:")
    for weakening in WEAKENINGS:
        summary = f"{weakening.name}: {', '.join(weakening.new_attacks)}"
        results.append(
            run_experiment(
                model, weakening.attacker, summary, weakening.edits, weakening.new_attacks
            )
        )

    print("Changes that enable no attack, and why:")
    for redundancy in REDUNDANCIES:
        summary = f"{redundancy.name}: {redundancy.reason}"
        results.append(run_experiment(model, redundancy.attacker, summary, redundancy.edits))

    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except CheckError as error:
        sys.exit(f"error: {error}")
