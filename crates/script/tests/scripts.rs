//! What scripts get and give, and what they cannot do.

use crate::common::{run, run_for, step_until};
use resp::Out;
use script::{Job, Kind, LibraryError, Step, Vm};

#[track_caller]
fn check(code: &str, expected: &str) {
    assert_eq!(run(code).as_deref(), Ok(expected), "{code}");
}

#[track_caller]
fn fails(code: &str, expected: &str) {
    let error = run(code).expect_err(code);
    assert!(error.contains(expected), "{code}: {error}");
}

#[test]
fn values_become_replies() {
    check("return 3.9", ":3\r\n");
    check("return 'a'", "$1\r\na\r\n");
    check("return {1, 2, nil, 4}", "*2\r\n:1\r\n:2\r\n");
    check("return true", ":1\r\n");
    check("return false", "$-1\r\n");
    check("return {ok = 'fine'}", "+fine\r\n");
    check("return {err = 'MY error'}", "-MY error\r\n");
    check("return {double = 1.5}", "$3\r\n1.5\r\n");
    check("return {map = {a = 1}}", "*2\r\n$1\r\na\r\n:1\r\n");
    check("return {KEYS[1], ARGV[2], #ARGV}", "*3\r\n$3\r\nkey\r\n$3\r\ntwo\r\n:2\r\n");
    check("return redis.status_reply('a\\nb')", "+a b\r\n");
    check("return redis.error_reply('single')", "-ERR single\r\n");
}

#[test]
fn replies_become_values() {
    check("return redis.call('ECHO', 'x')", "$1\r\nx\r\n");
    check("return redis.call('ECHO', 10)", "$2\r\n10\r\n");
    check("return redis.call('ECHO', 3.3)", "$3\r\n3.3\r\n");
    check("return redis.call('OK').ok", "$2\r\nOK\r\n");
    check("return redis.pcall('NO').err", "$19\r\nERR no such command\r\n");
    check(
        "local r = redis.call('LIST') return {r[1], r[2] == false and 'none', r[3][1].ok}",
        "*3\r\n:1\r\n$4\r\nnone\r\n$1\r\nx\r\n",
    );
    check("return redis.call('MAP').map.a.double * 2", ":3\r\n");
    // What is returned at once is the same as if the script had looked at it.
    for (command, reply) in [
        ("OK", "+OK\r\n"),
        ("LIST", "*3\r\n:1\r\n$-1\r\n*1\r\n+x\r\n"),
        ("NONE", "$-1\r\n"),
        ("BIG", "*2\r\n:9007199254740992\r\n$-1\r\n"),
        ("MAP", "*2\r\n$1\r\na\r\n$3\r\n1.5\r\n"),
    ] {
        check(&format!("return redis.call('{command}')"), reply);
        check(&format!("local function f() return redis.call('{command}') end return f()"), reply);
        check(&format!("local reply = redis.call('{command}') redis.call('OK') return reply"), reply);
        check(&format!("return coroutine.wrap(function() return redis.call('{command}') end)()"), reply);
        check(&format!("return select(2, pcall(redis.call, '{command}'))"), reply);
    }
    fails("return redis.call('NO')", "ERR no such command");
    fails("return redis.call({})", "arguments must be strings or integers");
    check("return select(2, pcall(redis.call, 'NO'))", "$19\r\nERR no such command\r\n");
}

/// Parts of the errors that they end with.
const REFUSALS: [&str; 3] = ["Attempt to modify a readonly table", "attempt to index", "table expected"];

/// Ways to change what others see.
const CHANGES: &[&str] = &[
    "x = 1",
    "redis = nil",
    "KEYS = 1",
    "_G.x = 1",
    "redis.call = 1",
    "string.len = 1",
    "rawset(_G, 'x', 1)",
    "rawset(redis, 'x', 1)",
    "setmetatable(_G, {})",
    "setmetatable(cjson, {})",
    "table.insert(redis, 1)",
    "local m = getmetatable(_G) m.__index = {}",
    "getmetatable('').__index = function() return 1 end",
    "getmetatable('').__index.sub = 1",
    "getmetatable(_G).__index = 1",
    "rawset(getmetatable(_G), '__index', 1)",
    "rawset(getmetatable(_G).__index, 'x', 1)",
    "rawset(getmetatable(redis) or redis, '__index', 1)",
    "for _, t in pairs(getmetatable(_G)) do t.x = 1 end",
    "for _, t in pairs(_G) do if type(t) == 'table' then t[1] = 1 end end",
    "next(string, nil) rawget(_G, 'string').x = 1",
    "table.sort(setmetatable({}, {__index = 1}) and string) table.insert(string, 1)",
    "table.remove(setmetatable({}, {}) and cjson) rawset(cjson, 'null', 1)",
    "setmetatable(getmetatable(''), {})",
    "setmetatable(getmetatable('').__index, {})",
];

#[test]
fn nothing_global_can_be_changed() {
    for code in CHANGES {
        let error = run(code).expect_err(code);
        assert!(REFUSALS.iter().any(|why| error.contains(why)), "{code}: {error}");
    }
    for name in ["x", "getfenv", "setfenv", "newproxy", "print"] {
        fails(&format!("return {name}"), &format!("Script attempted to access nonexistent global variable '{name}'"));
    }
    check("return redis == server", ":1\r\n");
    check("local n = 0 for k in pairs(redis) do n = n + 1 end return n > 10", ":1\r\n");
    check("for k, v in pairs(string) do if k == 'len' then return v('abc') end end", ":3\r\n");
    check("return ({('x'):rep(3)})[1]", "$3\r\nxxx\r\n");
}

#[test]
fn functions_change_nothing_global_either() {
    for code in CHANGES.iter().filter(|code| !code.contains("KEYS")) {
        let library = format!("redis.register_function('f', function() {code} end)");
        let mut run =
            Vm::new(Kind::Functions, 32 << 20, 1).start(Job::Library { code: library.as_bytes() }, Out::default());
        assert_eq!(run.step(script::Answer::Go), Step::Done);
        let (vm, registered) = run.finish_library();
        let mut run =
            vm.start(Job::Call { function: registered.unwrap()[0].function, keys: &[], args: &[] }, Out::default());
        step_until(&mut run, script::Answer::Go, Step::Done);
        let error = String::from_utf8(run.take_failure().expect(code).text).unwrap();
        assert!(REFUSALS.iter().any(|why| error.contains(why)), "{code}: {error}");
        // While a library is loaded, it has less.
        let mut run = run.finish().start(Job::Library { code: code.as_bytes() }, Out::default());
        step_until(&mut run, script::Answer::Go, Step::Done);
        assert!(run.finish_library().1.is_err(), "{code}");
    }
}

#[test]
fn one_script_leaves_nothing_for_the_next() {
    let vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    let (vm, _) = run_for(vm, "setfenv(0, {call = 1}) collectgarbage('stop') return 1", 10);
    let (_, outcome) = run_for(vm, "return loadstring('return type(redis.call)')()", 10);
    assert_eq!(outcome.as_deref(), Ok("$8\r\nfunction\r\n"));
}

#[test]
fn a_script_is_killed_whatever_it_catches() {
    for code in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local f = coroutine.wrap(function() while true do end end) f()",
        "return ('a'):rep(30):find(('a?'):rep(30) .. ('a'):rep(30) .. 'b')",
        "return ('x'):rep(100000):gsub('x*x*x*x*y', '')",
        // Work that takes few instructions.
        "return ('('):rep(1e6):find('%b()')",
        "return ('x'):rep(1e6):find('(x*)%1y')",
        "return ('x'):rep(1e6):find('[' .. ('ab'):rep(1e6) .. ']')",
        "local s, i = ('x'):rep(5e6), 0 while true do i = i + 1 local t = s .. i end",
        "local t = {} for i = 1, 1e5 do t[i] = i end while true do table.insert(t, 1, 0) table.remove(t, 1) end",
        // Each coroutine is ended, and so is whoever makes them.
        "local function f() while true do coroutine.resume(coroutine.create(function() while true do end end)) end end
         while true do coroutine.resume(coroutine.create(f)) end",
        "local function f() while true do pcall(coroutine.wrap(function() while true do end end)) end end
         while true do pcall(coroutine.wrap(f)) end",
        "while true do redis.pcall('OK') end",
    ] {
        let (vm, outcome) = run_for(Vm::new(Kind::Scripts, 32 << 20, 1), code, 20);
        assert!(outcome.as_ref().is_err_and(|error| error.contains("killed")), "{code}: {outcome:?}");
        assert_eq!(run_for(vm, "return 1", 1000).1.as_deref(), Ok(":1\r\n"), "after {code}");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn memory_has_an_end_and_comes_back() {
    let mut vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    for code in [
        "local t = {} for i = 1, 1e9 do t[i] = {i} end",
        "local s = 'x' while true do s = s .. s end",
        "return ('x'):rep(1e9)",
        "return ('x'):rep(1e6):gsub('x', ('y'):rep(1e6))",
        "local t = {} t.t = t return cjson.encode({t})",
        "local t = 'x' for i = 1, 40 do t = {t, t} end return t",
        "local t = 'x' for i = 1, 40 do t = {t, t} end return cjson.encode(t)",
    ] {
        let (back, outcome) = run_for(vm, code, 100_000);
        assert!(outcome.is_err(), "{code}");
        let (back, outcome) = run_for(back, "return #('x'):rep(10e6)", 1000);
        assert_eq!(outcome.as_deref(), Ok(":10000000\r\n"), "after {code}");
        vm = back;
    }
    assert!(vm.memory_used() < 32 << 20);
}

#[test]
fn a_script_pauses_after_little_work_however_few_its_instructions_are() {
    // What each of them copies or compares in all takes some tenths of a second: nobody may wait that long.
    for code in [
        "local s = ('x'):rep(8e6) for i = 1, 50 do local t = s .. i end",
        "local s = ('x'):rep(8e6) for i = 1, 50 do s:find('y', 1, true) s:find('%by)') s:find('y') end",
        "local t = {} for i = 1, 1e6 do t[i] = i end for i = 1, 100 do table.insert(t, 1, i) end",
    ] {
        let (_, outcome) = run_for(Vm::new(Kind::Scripts, 64 << 20, 1), code, 20);
        assert!(outcome.as_ref().is_err_and(|error| error.contains("killed")), "{code}: {outcome:?}");
    }
}

#[test]
fn texts_of_any_length_are_rewritten() {
    check(
        "return {('aB\\0z'):upper() == 'AB\\0Z', (''):reverse(), ('Ab'):lower()}",
        "*3\r\n:1\r\n$0\r\n\r\n$2\r\nab\r\n",
    );
    check("local s = ('Abc'):rep(1000) .. 'X' return s:reverse() == 'X' .. ('cbA'):rep(1000)", ":1\r\n");
    check("return ('Abc'):rep(1000):lower() == ('abc'):rep(1000)", ":1\r\n");
}

#[test]
fn numbers_are_passed_on_as_they_are() {
    check(
        "return {redis.call('ECHO', -0), redis.call('ECHO', 0.1), redis.call('ECHO', 2^53)}",
        "*3\r\n$2\r\n-0\r\n$3\r\n0.1\r\n$16\r\n9007199254740992\r\n",
    );
}

/// Lua's own function needed one place more than many results leave.
#[test]
fn calls_that_catch_errors_pass_all_results_on() {
    for call in ["xpcall(all, error)", "pcall(all)"] {
        let code = "local t = {} for i = 1, 7900 do t[i] = i end local function all() return unpack(t) end";
        check(&format!("{code} return select('#', {call})"), ":7901\r\n");
        check(&format!("{code} return (select(7901, {call}))"), ":7900\r\n");
    }
    check("return {xpcall(function() error({1}) end, function(e) return e[1] + 1, 5 end)}", "*2\r\n$-1\r\n:2\r\n");
    fails("return xpcall(error)", "bad argument #2 to 'xpcall' (value expected)");
}

#[test]
fn coroutines_pass_values_and_errors() {
    check(
        "local c = coroutine.create(function(a, b) local d = coroutine.yield(a + b) error({code = d}) end)
         local ok, sum = coroutine.resume(c, 1, 2)
         local failed, why = coroutine.resume(c, 7)
         return {ok and 1, sum, failed and 1 or 0, why.code}",
        "*4\r\n:1\r\n:3\r\n:0\r\n:7\r\n",
    );
    check(
        "local f = coroutine.wrap(function(...) for _, v in ipairs({...}) do coroutine.yield(v, v * 2) end end)
         local a, b = f(4, 5) return {a, b, (f())}",
        "*3\r\n:4\r\n:8\r\n:5\r\n",
    );
    fails("coroutine.wrap(function() error('oops') end)()", "oops");
    fails("coroutine.wrap(5)", "Lua function expected");
}

#[test]
fn want_of_memory_ends_no_more_than_the_script() {
    // The coroutine's stack has to grow when there is no memory left.
    let (vm, outcome) = run_for(
        Vm::new(Kind::Scripts, 32 << 20, 1),
        "local c = coroutine.create(function(...) return select('#', ...) end)
         local words = {} for i = 1, 7000 do words[i] = i end
         local function pass(...) return coroutine.resume(c, ...) end
         local full = {}
         pcall(function() local size = 1e6 while true do
             local ok = pcall(function() full[#full + 1] = ('x'):rep(size) .. #full end)
             if not ok then size = math.floor(size / 2) if size < 8 then return end end
         end end)
         return {pcall(pass, unpack(words))}",
        100_000,
    );
    assert!(outcome.is_ok() || outcome == Err("ERR not enough memory".into()), "{outcome:?}");
    assert_eq!(run_for(vm, "return 1", 10).1.as_deref(), Ok(":1\r\n"));
}

#[test]
fn what_was_written_before_a_reply_outlives_its_failure() {
    let mut vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    let function = vm.compile(b"local t = 'x' for i = 1, 40 do t = {t, t} end return t").unwrap();
    let mut out = resp::Out::default();
    out.simple("PONG");
    let mut run = vm.start(script::Job::Call { function, keys: &[], args: &[] }, out);
    step_until(&mut run, script::Answer::Go, script::Step::Done);
    assert!(run.take_failure().is_some());
    assert_eq!(run.out().buf, b"+PONG\r\n");
}

#[test]
fn deep_tables_do_not_exhaust_the_stack() {
    let reply = run("local t = {} t[1] = t return t").unwrap();
    assert!(reply.contains("reached lua stack limit"), "{}", &reply[reply.len() - 100..]);
    fails("local t = {} t[1] = t return cjson.encode(t)", "excessive nesting");
    fails("return cjson.decode(('['):rep(100000))", "too many nested data structures");
    fails("return cmsgpack.unpack(('\\145'):rep(100000))", "stack overflow");
    fails("return ('x'):rep(100000):find(('x?'):rep(20000))", "pattern too complex");
    fails("local function f() return f() + 1 end return f()", "stack overflow");
}

#[test]
fn patterns_are_those_of_the_manual() {
    check("return {('hello world'):find('o w')}", "*2\r\n:5\r\n:7\r\n");
    check("return {('hello'):find('l+')}", "*2\r\n:3\r\n:4\r\n");
    check("return {('key = value'):match('^(%w+)%s*=%s*(%w+)$')}", "*2\r\n$3\r\nkey\r\n$5\r\nvalue\r\n");
    check("return {('abc'):gsub('%w', '%0%0')}", "*2\r\n$6\r\naabbcc\r\n:3\r\n");
    check("return {('abc'):gsub('', '-')}", "*2\r\n$7\r\n-a-b-c-\r\n:4\r\n");
    check("return ('$name'):gsub('%$(%w+)', {name = 'x'})", "$1\r\nx\r\n");
    check("return ('a.b.c'):gsub('%.', function() return false end)", "$5\r\na.b.c\r\n");
    check(
        "local t = {} for k, v in ('a=1, b=2'):gmatch('(%w+)=(%w+)') do t[#t + 1] = k .. v end return t",
        "*2\r\n$2\r\na1\r\n$2\r\nb2\r\n",
    );
    check("return ('f(a(b)c)d'):match('%b()')", "$7\r\n(a(b)c)\r\n");
    check("return ('THE (quick) fox'):find('%f[%a]%a+%f[%A]')", ":1\r\n");
    check("return ('[[x]]'):match('[]]+')", "$2\r\n]]\r\n");
    check("return ('2024-01-02'):match('(%d+)-(%d+)')", "$4\r\n2024\r\n");
    check("return ('abcabc'):match('(abc)%1')", "$3\r\nabc\r\n");
    check("return ('  x '):match('^%s*(.-)%s*$')", "$1\r\nx\r\n");
    check("return {('abc'):match('()b()')}", "*2\r\n:2\r\n:3\r\n");
    fails("return ('a'):find('[a')", "malformed pattern (missing ']')");
    fails("return ('a'):find('(a')", "unfinished capture");
    fails("return ('a'):find('%')", "malformed pattern (ends with '%')");
}

#[test]
fn libraries_encode_and_decode() {
    check(
        r#"return cjson.encode({1, 'a/"', true, cjson.null, 1.5, 1e20})"#,
        "$31\r\n[1,\"a\\/\\\"\",true,null,1.5,1e+20]\r\n",
    );
    check(r#"return cjson.encode({a = {}})"#, "$8\r\n{\"a\":{}}\r\n");
    check(r#"return cjson.encode(0.1 + 0.2)"#, "$3\r\n0.3\r\n");
    check(
        r#"local t = cjson.decode('{"a": [1, 2.5e1, "\\u00e9\\ud83d\\ude00"]}') return {t.a[2], t.a[3]}"#,
        "*2\r\n:25\r\n$6\r\n\u{e9}\u{1f600}\r\n",
    );
    fails("return cjson.decode('{\"a\" 1}')", "Expected colon but found T_NUMBER at character 6");
    fails("return cjson.encode({[1000] = 1})", "excessively sparse array");
    check(
        "return {cmsgpack.unpack(cmsgpack.pack({1, -200, 'x', {a = 1.5}}))}",
        "*1\r\n*4\r\n:1\r\n:-200\r\n$1\r\nx\r\n*0\r\n",
    );
    check(
        "return {struct.unpack('>HbI3s', struct.pack('>HbI3s', 513, -1, 70000, 'ab'))}",
        "*5\r\n:513\r\n:-1\r\n:70000\r\n$2\r\nab\r\n:10\r\n",
    );
    check("return {bit.band(255, 15), bit.tohex(65535, -4), bit.bnot(0)}", "*3\r\n:15\r\n$4\r\nFFFF\r\n:-1\r\n");
}

#[test]
fn libraries_register_functions() {
    let load = |code: &str| {
        let mut run =
            Vm::new(Kind::Functions, 32 << 20, 1).start(Job::Library { code: code.as_bytes() }, Out::default());
        assert_eq!(run.step(script::Answer::Go), Step::Done);
        run.finish_library()
    };
    let (vm, registered) = load(
        "redis.register_function{function_name = 'f', callback = function(keys, args) return {keys[1], args[1]} end, flags = {'no-writes'}} redis.register_function('g', function() return redis.call('ECHO', 'x') end)",
    );
    let registered = registered.unwrap();
    assert_eq!(registered.iter().map(|f| &f.name[..]).collect::<Vec<_>>(), [b"f", b"g"]);
    assert_eq!(registered[0].flags, [b"no-writes"]);
    let mut run =
        vm.start(Job::Call { function: registered[0].function, keys: &[b"k"], args: &[b"a"] }, Out::default());
    assert_eq!(run.step(script::Answer::Go), Step::Done);
    assert_eq!(run.out().buf, b"*2\r\n$1\r\nk\r\n$1\r\na\r\n");

    let refused = |code: &str, why: &str| {
        let LibraryError(text) = load(code).1.expect_err(code);
        let text = String::from_utf8_lossy(&text).into_owned();
        assert!(text.contains(why), "{code}: {text}");
    };
    refused("redis.register_function('f')", "calling redis.register_function with a single argument");
    refused("redis.call('SET', 'a', 1)", "nonexistent global variable 'call'");
    refused("return math.random()", "nonexistent global variable 'math'");
    refused("x = 1", "Attempt to modify a readonly table");
    refused("redis.register_function('a b', function() end)", "can only contain letters, numbers");
    refused("this is wrong", "Error compiling function: user_function:1:");
}
