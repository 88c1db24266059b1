//! Feeds any bytes as a program of commands, whose effects a replica must understand: `.ci/fuzz 60 commands`.
#![no_main]

use libfuzzer_sys::{fuzz_crossover, fuzz_mutator, fuzz_target, fuzzer_mutate};

fuzz_target!(|data: &[u8]| engine::fuzz::fuzz_commands(data));

fuzz_mutator!(|data: &mut [u8], len: usize, len_max: usize, seed: u32| {
    let program = engine::fuzz::mutate_commands(&data[..len], seed.into(), &mut |word| {
        let (len, len_max) = (word.len(), word.len() + 16);
        word.resize(len_max, 0);
        let len = fuzzer_mutate(word, len, len_max);
        word.truncate(len);
    });
    fill(&mut data[..len_max], &program)
});

// One program after another. libFuzzer asks for this every other time, which would make programs long and slow; 0 declines.
fuzz_crossover!(|first: &[u8], second: &[u8], out: &mut [u8], seed: u32| {
    if seed % 16 == 0 { fill(out, &[first, second].join(&b'\n')) } else { 0 }
});

fn fill(out: &mut [u8], program: &[u8]) -> usize {
    let len = program.len().min(out.len());
    out[..len].copy_from_slice(&program[..len]);
    len
}
