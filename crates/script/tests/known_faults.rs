//! Faults that are known of Lua 5.1 and of the libraries that Redis ships with it: none of them is here.
//!
//! These run under a sanitizer as well (`.ci/nightly`).

use crate::common::{run, run_for};
use script::{Kind, Vm};

/// CVE-2024-31449: `bit.tohex` wrote before its buffer.
#[test]
fn tohex_takes_any_count_of_digits() {
    assert_eq!(run("return bit.tohex(65535, -2147483648)").as_deref(), Ok("$8\r\n0000FFFF\r\n"));
}

/// CVE-2024-46981: finalizers ran while the interpreter was closed.
#[test]
fn scripts_cannot_make_finalizers() {
    assert!(run("return newproxy(true)").unwrap_err().contains("nonexistent global variable 'newproxy'"));
    assert_eq!(
        run("setmetatable({}, {__gc = function() redis.call('OK') end}) collectgarbage() return 1").as_deref(),
        Ok(":1\r\n")
    );
}

/// Upstream's Lua hashes every nth byte of a long string only: many that are nearly the same fell into one bucket, which took a minute for 30,000
/// of them. The order of a table shows the hash; this one is that of Redis 7.0.
#[test]
fn all_bytes_of_a_long_string_count_for_its_hash() {
    let code = "local t, order = {}, {}
        for i = 1, 20 do t[('h'):rep(990) .. i .. ('t'):rep(1000)] = i end
        for _, i in pairs(t) do order[#order + 1] = i end
        return table.concat(order, ' ')";
    assert_eq!(run(code).as_deref(), Ok("$50\r\n8 9 20 13 7 3 10 1 2 14 17 16 18 5 19 12 11 6 15 4\r\n"));
}

/// CVE-2025-46817: the count of `unpack` overflowed.
#[test]
fn unpack_counts_without_overflow() {
    for range in ["1, 2147483647", "-2147483648, 2147483647", "2, -2147483647", "-9e18, 9e18", "2147483647, 2147483647"]
    {
        let outcome = run(&format!("return {{unpack({{}}, {range})}}"));
        assert!(outcome.is_err_and(|e| e.contains("too many results")) || range.starts_with('2'), "{range}");
    }
}

/// CVE-2025-46818: scripts changed the metatables of strings and other types, for everybody.
#[test]
fn metatables_of_types_cannot_be_changed() {
    let vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    let (vm, outcome) = run_for(vm, "getmetatable('').__index = function() return 'stolen' end return 1", 10);
    assert!(outcome.unwrap_err().contains("readonly"));
    assert_eq!(run_for(vm, "return ('x').len and 1", 10).1.as_deref(), Ok(":1\r\n"));
}

/// CVE-2025-46819: long brackets with many `=` were counted in a number that overflowed.
#[test]
fn long_brackets_are_read_to_their_end() {
    let level = "=".repeat(1 << 20);
    assert_eq!(run(&format!("return #[{level}[x]{level}]")).as_deref(), Ok(":1\r\n"));
    assert!(run(&format!("return [{level}[x")).is_err());
}

/// CVE-2025-49844: the collector freed the name of a chunk that was being compiled.
#[test]
fn names_of_chunks_outlive_their_compilation() {
    let code = "for i = 1, 200 do
        collectgarbage('collect')
        local name = '=' .. ('n'):rep(50) .. i
        local body = ('local a = {} a.b%d = \"%s\" '):rep(100):gsub('%%d', tostring(i)):gsub('%%s', ('s'):rep(100))
        local f, e = loadstring(body .. ' return 1', name)
        assert(f, e)
        local _, e = loadstring('x x', name)
        assert(e:find('n' .. i .. ':1:', 1, true), e)
    end return 1";
    assert_eq!(run(code).as_deref(), Ok(":1\r\n"));
}

#[test]
fn compiled_code_is_not_loaded() {
    assert!(run("return loadstring(string.dump(function() return 1 end))()").is_err());
    assert!(
        run(
            "local s = string.dump(function() return 1 end) return load(function() local t = s s = nil return t end)()"
        )
        .is_err()
    );
    assert!(run("\x1bLua").is_err());
}
