//! CRC-32C with the instructions of x86-64.
//!
//! The CPU can start one `crc32` in every cycle, but its result takes three. Longer input is
//! therefore cut into three *lanes*, whose checksums are computed together and then joined.

use std::arch::{
    asm,
    x86_64::{
        _mm_clmulepi64_si128, _mm_crc32_u8, _mm_crc32_u16, _mm_crc32_u32, _mm_crc32_u64,
        _mm_cvtsi64_si128, _mm_cvtsi128_si64,
    },
};

use super::{SHIFTS, multiply_bitwise};

type Word = [u8; 8];

/// Joining shorter lanes would take longer than they save.
const LANE_WORDS_MIN: usize = 8;
const LANE_WORDS_MAX: usize = 256;

/// Element n is the factor that moves a checksum past n words.
static WORD_SHIFTS: [u32; 2 * LANE_WORDS_MAX + 1] = {
    let mut shifts = [1 << 31; 2 * LANE_WORDS_MAX + 1];
    let mut n = 1;
    while n < shifts.len() {
        shifts[n] = multiply_bitwise(shifts[n - 1], SHIFTS[3]);
        n += 1;
    }
    shifts
};

#[inline]
pub(super) fn can_append() -> bool {
    is_x86_feature_detected!("sse4.2")
}

/// Virtual CPUs of the level x86-64-v2 cannot.
#[inline]
pub(super) fn can_multiply() -> bool {
    can_append() && is_x86_feature_detected!("pclmulqdq")
}

#[target_feature(enable = "sse4.2")]
pub(super) fn append_row(crc: u32, key: &[u8], mut value: &[u8]) -> u32 {
    let mut state = one_lane(!crc, key);
    while value.len() >= 3 * size_of::<Word>() * LANE_WORDS_MIN {
        if !can_multiply() {
            return crc32c::crc32c_append(!state, value);
        }
        // SAFETY: the CPU has the features.
        (state, value) = unsafe { three_lanes(state, value) };
    }
    !one_lane(state, value)
}

#[inline]
#[target_feature(enable = "sse4.2")]
fn one_lane(state: u32, bytes: &[u8]) -> u32 {
    let (words, mut rest) = bytes.as_chunks();
    let mut state = u64::from(state);
    for word in words {
        state = _mm_crc32_u64(state, u64::from_le_bytes(*word));
    }

    let mut state = state as u32;
    if let [a, b, c, d, others @ ..] = rest {
        state = _mm_crc32_u32(state, u32::from_le_bytes([*a, *b, *c, *d]));
        rest = others;
    }
    if let [a, b, others @ ..] = rest {
        state = _mm_crc32_u16(state, u16::from_le_bytes([*a, *b]));
        rest = others;
    }
    if let [last] = rest { _mm_crc32_u8(state, *last) } else { state }
}

/// Consumes three equal lanes from the start of `bytes`, and returns the state and the rest.
#[target_feature(enable = "sse4.2,pclmulqdq")]
fn three_lanes(state: u32, bytes: &[u8]) -> (u32, &[u8]) {
    let words = (bytes.len() / (3 * size_of::<Word>())).clamp(1, LANE_WORDS_MAX);
    let lane_bytes = words * size_of::<Word>();
    let (lanes, rest) = bytes.split_at(3 * lane_bytes);

    // With intrinsics, this loop would dominate the tests, which are not optimized.
    let mut states = [u64::from(state), 0, 0];
    // SAFETY: `words` is not 0, and the loop reads that many words from each third of `lanes`.
    unsafe {
        asm!(
            "2:",
            "crc32 {first}, qword ptr [{at}]",
            "crc32 {second}, qword ptr [{at} + {lane_bytes}]",
            "crc32 {third}, qword ptr [{at} + 2 * {lane_bytes}]",
            "add {at}, 8",
            "dec {words}",
            "jnz 2b",
            first = inout(reg) states[0],
            second = inout(reg) states[1],
            third = inout(reg) states[2],
            at = inout(reg) lanes.as_ptr() => _,
            words = inout(reg) words => _,
            lane_bytes = in(reg) lane_bytes,
            options(pure, readonly, nostack),
        );
    }

    let first = multiply(states[0] as u32, WORD_SHIFTS[2 * words]);
    let second = multiply(states[1] as u32, WORD_SHIFTS[words]);
    (first ^ second ^ states[2] as u32, rest)
}

#[inline]
#[target_feature(enable = "sse4.2,pclmulqdq")]
pub(super) fn multiply(left: u32, right: u32) -> u32 {
    let left = _mm_cvtsi64_si128(left.into());
    let right = _mm_cvtsi64_si128(right.into());
    let product = (_mm_cvtsi128_si64(_mm_clmulepi64_si128::<0>(left, right)) as u64) << 1;
    // The lower half has the coefficients from x^32 on, which the instruction reduces.
    _mm_crc32_u32(0, product as u32) ^ (product >> 32) as u32
}
