//! Logarithms and powers of two, computed with integers. The results are the same on every machine,
//! unlike those of a platform's mathematics library.
//!
//! A real number is an integer with 32 fractional bits (`1 << 32` is one). Results are accurate to
//! about 2^-24.

/// A real number with 32 fractional bits.
pub(crate) type FixedPoint = i64;

/// One.
pub(crate) const ONE: FixedPoint = 1 << 32;
/// The natural logarithm of 2.
pub(crate) const LN_2: FixedPoint = 2_977_044_472;

/// The number of fractional bits of a logarithm or a power that are computed.
const PRECISION_BITS: usize = 26;

/// Returns the binary logarithm of an integer above 0. It is computed bit by bit, because the
/// square of a number has twice its logarithm.
pub(crate) const fn log2(value: u64) -> FixedPoint {
    let whole = value.ilog2();
    let mut mantissa = (value as u128) << (63 - whole);
    let mut result = (whole as FixedPoint) << 32;
    let mut bit = 1;
    while bit <= PRECISION_BITS {
        mantissa = (mantissa * mantissa) >> 63;
        if mantissa >= 1 << 64 {
            mantissa >>= 1;
            result += ONE >> bit;
        }
        bit += 1;
    }
    result
}

/// Returns `value` times two to the power of `exponent`, rounded down, at most [`u64::MAX`].
pub(crate) fn mul_exp2(value: u64, exponent: FixedPoint) -> u64 {
    let whole = exponent >> 32;
    let fraction = exponent & (ONE - 1);
    let mut power: u128 = 1 << 62;
    for (bit, root) in ROOTS.iter().enumerate() {
        if fraction & (ONE >> (bit + 1)) != 0 {
            power = (power * *root as u128) >> 62;
        }
    }
    let product = u128::from(value) * power;
    let shift = u32::try_from((62 - whole).clamp(0, 127)).expect("clamped");
    u64::try_from(product >> shift).unwrap_or(u64::MAX)
}

/// Returns the product of two real numbers.
pub(crate) const fn mul(one: FixedPoint, other: FixedPoint) -> FixedPoint {
    ((one as i128 * other as i128) >> 32) as FixedPoint
}

/// Returns the quotient of two real numbers. The divisor must not be 0.
pub(crate) const fn div(one: FixedPoint, other: FixedPoint) -> FixedPoint {
    (((one as i128) << 32) / other as i128) as FixedPoint
}

/// Two to the power of 1/2, 1/4, 1/8 and so on, with 62 fractional bits. Each is the square root of
/// the one before.
const ROOTS: [u64; PRECISION_BITS] = {
    let mut roots = [0; PRECISION_BITS];
    let mut power: u128 = 1 << 63;
    let mut bit = 0;
    while bit < PRECISION_BITS {
        power = (power << 62).isqrt();
        roots[bit] = power as u64;
        bit += 1;
    }
    roots
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log2_matches_reference_values() {
        for (value, expected) in [
            (1, 0.0),
            (2, 1.0),
            (3, 1.584_962_500_721_156),
            (12, 3.584_962_500_721_156),
            (1_000_000, 19.931_568_569_324_174),
            (u64::MAX, 64.0),
        ] {
            let log = log2(value) as f64 / ONE as f64;
            assert!((log - expected).abs() < 1e-7, "log2 {value} is {log}");
        }
    }

    #[test]
    fn mul_exp2_inverts_log2_and_saturates() {
        for value in [1, 7, 1_000, 123_456, 987_654_321] {
            let back = mul_exp2(1 << 20, log2(value)) >> 20;
            let error = back.abs_diff(value) as f64 / value as f64;
            assert!(error < 1e-6 || back.abs_diff(value) <= 1, "{value}: {back}");
        }
        assert_eq!(mul_exp2(1_000, 0), 1_000);
        assert_eq!(mul_exp2(1_000, -ONE), 500);
        assert_eq!(mul_exp2(1_000, -200 * ONE), 0);
        assert_eq!(mul_exp2(1_000, 60 * ONE), u64::MAX);
    }

    #[test]
    fn fixed_point_mul_and_div_keep_scale() {
        assert_eq!(mul(3 * ONE / 2, -4 * ONE), -6 * ONE);
        assert_eq!(div(3 * ONE, 2 * ONE), 3 * ONE / 2);
        assert_eq!(mul(LN_2, div(ONE, LN_2)).abs_diff(ONE) >> 2, 0);
    }
}
