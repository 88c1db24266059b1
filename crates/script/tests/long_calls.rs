//! Every function that scripts can call lets whoever runs the script look at the clock while it works on much data.

use crate::common::step_until;
use resp::Out;
use script::{Answer, Job, Kind, Step, Vm};

/// What calls work on.
const DATA: &[(&str, &str)] = &[
    ("long", "local long = ('Ab'):rep(3e6)"),
    ("zeros", "local zeros = ('\\0'):rep(6e6)"),
    ("numbers", "local numbers = {} for i = 1, 2^16 do numbers[i] = i * 7919 % 1000003 end"),
    ("words", "local words = {} for i = 1, 2^15 do words[i] = 'w' .. i end"),
    ("empty", "local empty = {} for i = 1, 2^16 do empty[i] = i end for i = 1, 2^16 do empty[i] = nil end"),
];

/// A function, and a call of it that takes long.
const LONG: &[(&str, &str)] = &[
    ("assert", "pcall(assert, false, long .. 'x')"),
    ("collectgarbage", "for i = 1, 2^18 do words[i] = {} end redis.call('BEGIN') for i = 1, 5 do collectgarbage() end"),
    ("error", "pcall(error, long)"),
    ("load", "load(function() local s = long long = nil return s end)"),
    ("loadstring", "loadstring('return ' .. ('1+'):rep(5e5) .. '1')"),
    ("next", "for i = 1, 100 do next(empty) end"),
    ("pairs", "for i = 1, 100 do for _ in pairs(empty) do end end"),
    ("tonumber", "tonumber(zeros .. 1, 16)"),
    ("tostring", "tostring(setmetatable({}, {__tostring = function() return long .. 1 end}))"),
    ("table.concat", "table.concat(numbers, '')"),
    ("table.foreach", "table.foreach(words, function() end)"),
    ("table.foreachi", "table.foreachi(words, function() end)"),
    ("table.insert", "table.insert({}, -2^31, 1)"),
    ("table.maxn", "table.maxn(numbers)"),
    ("table.remove", "table.remove(numbers, 1)"),
    ("table.sort", "table.sort(numbers)"),
    ("string.find", "for i = 1, 30 do long:find('y', 1, true) end"),
    ("string.format", "('%s%q'):format(long, long)"),
    ("string.gfind", "string.gfind(long, 'y')()"),
    ("string.gmatch", "long:gmatch('y')()"),
    ("string.gsub", "long:gsub('b', 'c')"),
    ("string.lower", "long:lower()"),
    ("string.match", "long:match('y')"),
    ("string.rep", "long:rep(2)"),
    ("string.reverse", "long:reverse()"),
    ("string.sub", "long:sub(2)"),
    ("string.upper", "long:upper()"),
    ("cjson.decode", "cjson.decode('[' .. ('1,'):rep(1e6) .. '1]')"),
    ("cjson.encode", "cjson.encode(numbers)"),
    ("cmsgpack.pack", "cmsgpack.pack(numbers)"),
    ("cmsgpack.unpack", "cmsgpack.unpack('\\221\\0\\15\\0\\0' .. long)"),
    ("cmsgpack.unpack_limit", "cmsgpack.unpack_limit('\\221\\0\\15\\0\\0' .. long, 1, 0)"),
    ("cmsgpack.unpack_one", "cmsgpack.unpack_one('\\221\\0\\15\\0\\0' .. long)"),
    ("struct.pack", "struct.pack('s', long)"),
    ("struct.size", "struct.size(('b'):rep(1e7))"),
    ("struct.unpack", "struct.unpack('c0', struct.pack('d', 1) .. long)"),
    ("redis.call", "local _ = redis.call('MANY')"),
    ("redis.error_reply", "redis.error_reply('E ' .. long)"),
    ("redis.pcall", "local _ = redis.pcall('MANY')"),
    ("redis.sha1hex", "redis.sha1hex(long)"),
];

/// Functions that do little whatever they are given, and those that spend their time in the code that they call.
const SHORT: &[&str] = &[
    "gcinfo getfenv getmetatable ipairs pcall rawequal rawget rawset select setfenv setmetatable type unpack xpcall",
    "table.getn table.setn string.byte string.char string.dump string.len os.clock",
    "coroutine.create coroutine.resume coroutine.running coroutine.status coroutine.wrap coroutine.yield",
    "redis.acl_check_cmd redis.breakpoint redis.debug redis.log redis.replicate_commands redis.set_repl redis.setresp",
    "redis.status_reply cjson.new cjson.decode_invalid_numbers cjson.decode_max_depth cjson.encode_invalid_numbers",
    "cjson.encode_keep_buffer cjson.encode_max_depth cjson.encode_number_precision cjson.encode_sparse_array",
];

/// Work that no function does.
const OPERATORS: &[(&str, &str)] = &[
    ("<", "local a, b = long .. 1, long .. 2 redis.call('BEGIN') for i = 1, 30 do local _ = a < b end"),
    ("< with zeros", "local a, b = zeros .. 1, zeros .. 2 redis.call('BEGIN') for i = 1, 30 do local _ = a < b end"),
    ("..", "local _ = long .. 1"),
    ("a handler of errors", "xpcall(function() error('x') end, function() while true do end end)"),
    ("a loop with such a handler", "xpcall(function() while true do end end, function() while true do end end)"),
    ("a reply", "local t = {} for i = 1, 10 do t[i] = numbers end return t"),
    ("a reply of tables", "local t = {} for i = 1, 2^18 do t[i] = words end t[1] = {} return t"),
];

/// Runs code up to its end or so many pauses behind the last `BEGIN`, and gives the pauses.
fn pauses(code: &str, max: usize) -> usize {
    crate::watchdog::watch();
    let mut vm = Vm::new(Kind::Scripts, 512 << 20, 1);
    let data: Vec<&str> = DATA.iter().filter(|(name, _)| code.contains(name)).map(|(_, data)| *data).collect();
    let code = format!("{} redis.call('BEGIN'); {code}", data.join(" "));
    let function = vm.compile(code.as_bytes()).unwrap_or_else(|error| panic!("{code}: {error:?}"));
    let mut run = vm.start(Job::Call { function, keys: &[], args: &[] }, Out::default());
    let (mut began, mut pauses, mut answer) = (false, 0, Answer::Go);
    loop {
        match run.step(answer) {
            Step::Call => {
                *run.reply() = match &run.request()[0] {
                    b"BEGIN" => {
                        (began, pauses) = (true, 0);
                        b"+OK\r\n".to_vec()
                    }
                    _ => [&b"*200000\r\n"[..], &b":1\r\n".repeat(200_000)].concat(),
                };
            }
            Step::Pause => {
                pauses += usize::from(began);
                if pauses >= max {
                    answer = Answer::Kill("killed");
                }
            }
            Step::Done => break,
            Step::MayRun | Step::Log(_) | Step::Debug(_) => {}
        }
    }
    let failure = run.take_failure().map(|failure| String::from_utf8_lossy(&failure.text).into_owned());
    assert!(began && pauses >= max || failure.is_none(), "{code}: {failure:?}");
    drop(run.finish());
    pauses
}

#[test]
fn long_calls_pause() {
    let all = LONG.iter().chain(OPERATORS).map(|(name, code)| (name, pauses(code, 3)));
    let wrong: Vec<_> = all.filter(|(_, found)| !(3..300).contains(found)).collect();
    assert!(wrong.is_empty(), "so often do they pause: {wrong:?}");
}

#[test]
fn every_function_has_been_thought_of() {
    let code = "local names = {}
        for name, value in pairs(_G) do
            if type(value) == 'function' then names[#names + 1] = name
            elseif name ~= '_G' and name ~= 'server' and name ~= 'bit' and name ~= 'math' and type(value) == 'table' then
                for member, f in pairs(value) do
                    if type(f) == 'function' then names[#names + 1] = name .. '.' .. member end
                end
            end
        end
        return table.concat(names, ' ')";
    let mut vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    let function = vm.compile(code.as_bytes()).unwrap();
    let mut run = vm.start(Job::Call { function, keys: &[], args: &[] }, Out::default());
    step_until(&mut run, Answer::Go, Step::Done);
    let text = String::from_utf8(run.out().buf.clone()).unwrap();
    let known: Vec<&str> = LONG.iter().map(|(name, _)| *name).chain(SHORT.iter().flat_map(|s| s.split(' '))).collect();
    let names: Vec<&str> = text.lines().nth(1).unwrap().split(' ').collect();
    let unknown: Vec<&&str> = names.iter().filter(|name| !known.contains(name)).collect();
    assert!(names.len() > 60 && unknown.is_empty(), "{unknown:?}");
}
