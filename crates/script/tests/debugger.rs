//! What a script tells a debugger, and what it answers, without a server.

use crate::common::step_until;
use resp::Out;
use script::{Answer, Event, Found, Job, Kind, Question, Running, Step, Vm};

/// A script that stands before its first line.
fn debug(code: &str) -> Running {
    crate::watchdog::watch();
    let mut vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    let function = vm.compile(code.as_bytes()).unwrap();
    let mut run = vm.start_debugged(Job::Call { function, keys: &[b"key"], args: &[] }, Out::default());
    assert!(matches!(run.step(Answer::Go), Step::Debug(Event::Line(_))), "{code}");
    run
}

/// Lets it go on to this line.
#[track_caller]
fn go_to(run: &mut Running, line: i32) {
    step_until(run, Answer::Go, Step::Debug(Event::Line(line)));
}

/// Asks; code that pauses so often is ended.
fn ask(run: &mut Running, question: Question, words: &[&str]) -> Vec<String> {
    run.ask(question, words.iter().map(|word| word.as_bytes().to_vec()).collect());
    let (mut answer, mut pauses) = (Answer::Tell, 0);
    loop {
        match run.step(answer) {
            Step::Debug(Event::Answered) => break,
            Step::Call => *run.reply() = b"+OK\r\n".to_vec(),
            Step::Pause => pauses += 1,
            Step::Debug(_) | Step::Log(_) | Step::MayRun => {}
            Step::Done => panic!("the script has ended"),
        }
        answer = if pauses > 20 { Answer::Kill("too long") } else { Answer::Go };
    }
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    let shown = |found| match found {
        Found::Value { name, text: value } => format!("{}={}", text(name), text(value)),
        Found::Call { name, line } => format!("{}:{line}", name.map_or("-".into(), text)),
        Found::Error(error) => format!("error: {}", text(error)),
    };
    run.take_found().into_iter().map(shown).collect()
}

/// Lets it go on to its end, with this answer to all that it says; its reply or its error.
fn finish(mut run: Running, answer: Answer) -> String {
    step_until(&mut run, answer, Step::Done);
    let failure = run.take_failure().map(|failure| String::from_utf8(failure.text).unwrap());
    let reply = String::from_utf8(run.out().buf.clone()).unwrap();
    drop(run.finish());
    failure.unwrap_or(reply)
}

#[test]
fn a_script_is_asked_for_what_it_knows() {
    let mut run = debug(
        "local a, t = 1, {x = {1.5, 'y\\n'}}\nlocal function f(n)\n  return n + 1\nend\nlocal b = f(a)\nreturn b",
    );
    go_to(&mut run, 3);
    assert_eq!(ask(&mut run, Question::Locals, &[]), ["n=1"]);
    assert_eq!(ask(&mut run, Question::Variable, &["t"]), ["t={[\"x\"]={1.5; \"y\\n\"}}"]);
    assert_eq!(ask(&mut run, Question::Variable, &["KEYS"]), ["KEYS={\"key\"}"]);
    assert_eq!(ask(&mut run, Question::Variable, &["nothing"]), [""; 0]);
    assert_eq!(ask(&mut run, Question::Calls, &[]), ["f:3", "-:5"]);
    assert_eq!(ask(&mut run, Question::Command, &["ECHO", "x"]), [""; 0]);
    assert_eq!(finish(run, Answer::Go), ":2\r\n");
}

#[test]
fn code_is_tried_beside_the_script() {
    let mut run = debug("local a = 1\nreturn a");
    let mut code = |code: &str| ask(&mut run, Question::Code, &[code]).concat();
    assert_eq!(code("1 + 1"), "=2");
    assert_eq!(
        code("local x = {} x[1] = x return x"),
        format!("={}", "{".repeat(10) + "<max recursion level reached! Nested table?>" + &"}".repeat(10))
    );
    assert_eq!(code("redis.call('OK').ok"), "=\"OK\"");
    assert_eq!(code("a = 1"), "error: ldb_eval:1: Attempt to modify a readonly table");
    assert_eq!(code("redis.call({})"), "error: ERR Lua redis lib command arguments must be strings or integers");
    assert_eq!(code("error()"), "error: nil");
    assert_eq!(code(&"do end ".repeat(400_000)), "error: ERR too long");
    assert_eq!(code("while true do pcall(function() while true do end end) end"), "error: ERR too long");
    assert_eq!(code("\u{1b}Lua"), "error: ldb_eval:1: unexpected symbol near 'char(27)'");
    assert_eq!(finish(run, Answer::Go), ":1\r\n");
}

/// Each of ten levels names the next one a hundred times.
#[test]
fn hostile_values_are_cut_off() {
    let mut run = debug("local t = {} for i = 1, 100 do t[i] = t end\nlocal s = ('x'):rep(5e6)\nreturn 1");
    go_to(&mut run, 3);
    for name in ["t", "s"] {
        let shown = ask(&mut run, Question::Variable, &[name]).concat();
        assert!((1 << 20..2 << 20).contains(&shown.len()), "{name}: {}", shown.len());
    }
    let words = vec!["x"; 100_000];
    assert_eq!(ask(&mut run, Question::Command, &words), ["error: not enough memory"]);
    assert_eq!(finish(run, Answer::Go), ":1\r\n");
}

#[test]
fn a_script_is_ended_where_it_stands() {
    let mut run = debug("local ok = pcall(function()\n  local a = 1\nend)\nreturn 'went on'");
    go_to(&mut run, 2);
    assert_eq!(finish(run, Answer::Kill("enough")), "ERR enough");
}

#[test]
fn the_next_script_is_not_debugged() {
    let run = debug("return redis.breakpoint()");
    let mut vm = Vm::new(Kind::Scripts, 32 << 20, 1);
    let function = vm.compile(b"redis.debug(1) return redis.breakpoint()").unwrap();
    let mut plain = vm.start(Job::Call { function, keys: &[], args: &[] }, Out::default());
    assert_eq!(plain.step(Answer::Go), Step::Done);
    assert_eq!(plain.out().buf, b"$-1\r\n");
    drop(plain.finish());
    assert_eq!(finish(run, Answer::Go), ":1\r\n");
}
