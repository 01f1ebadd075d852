"""Which lines of a failed service are quoted and shown: for real daemons, for each rule, and for any journal."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.services.journal import invocations as ids
from agent.services.journal.evidence import MAX_LINE_LENGTH
from agent.services.journal.excerpt import MAX_LINES, Excerpt, merge_excerpts, select_excerpt
from agent.services.journal.invocations import time_of
from agent.services.journal.logged_errors import select_errors
from agent.services.journal.unassigned import add_unassigned, match_unassigned
from agent.systemd.units import Unit
from tests.services.daemons.faults import CRASH, DAEMONS, HEALTHY
from tests.services.daemons.recording import STARTS, parse_line, read_failures

FAILURES = {(failure.daemon, failure.fault): failure for failure in read_failures()}
RUNNING = {(start.daemon, start.fault): start for start in read_failures(STARTS)}
MISQUOTED = {("slurmctld", "busy port"), ("ssh", "open permissions"), ("mosquitto", "busy port")}
EXITED = Unit("x.service", active_state="failed", result="exit-code", invocation_id="1")
STARTED = f"0 6 systemd:{ids.STARTED} Started"
STOPPING = f"2000 6 systemd:{ids.STOPPING} Stopping"
FAILED = f"600 4 systemd:{ids.UNIT_FAILED} Failed with result"


def run(*lines, invocation="1"):
    return [parse_line(line, invocation) for line in lines]


def printed(*texts, at=0):
    return [f"{at} 6 stdout {text}" for text in texts]


def exit_at(milliseconds):
    return f"{milliseconds} 5 systemd:{ids.PROCESS_EXITED} Main process exited"


@pytest.mark.parametrize(("stopped_at", "is_quoted"), [(2000, True), (60_000, False)])
def test_an_exception_is_harmless_only_if_an_earlier_run_has_outlived_it(stopped_at, is_quoted):
    traceback = ('  File "/srv/portal.py", line 4, in <module>', "KeyError: 'url'")
    earlier = run(STARTED, *printed(*traceback), f"{stopped_at} 6 systemd:{ids.STOPPING} Stopping", invocation="0")
    failed = run(f"70000 6 systemd:{ids.STARTED} Started", *printed(*traceback, "Bye", at=70_000), exit_at(70_100))
    assert ("KeyError: 'url'" in select_excerpt(EXITED, earlier + failed).quotes) == is_quoted


def test_an_earlier_command_is_ignored_if_the_lines_begin_in_the_middle_of_the_start():
    complaint = run(*printed("fatal: unrelated"))[0] | {"_PID": "99"}
    assert select_excerpt(EXITED, [complaint, *run(STARTED, exit_at(900))], main_pids={"1": 100}).quotes == ()


def test_the_line_of_a_reload_command_can_reach_the_journal_before_that_of_systemd():
    complaint = run(*printed("fatal: unrelated", at=2000))[0] | {"_PID": "101"}
    reload = run(f"2010 6 systemd:{ids.RELOADING} Reloading", f"2300 6 systemd:{ids.RELOADED} Reload failed")
    entries = [*run(STARTED), complaint, *reload, *run(exit_at(2900))]
    assert select_excerpt(EXITED, entries, main_pids={"1": 100}).quotes == ()


def test_each_fault_is_recorded():
    assert set(FAILURES) == {(daemon.unit, fault) for daemon in DAEMONS for fault in daemon.faults}
    assert set(RUNNING) == {(daemon.unit, fault) for daemon in DAEMONS for fault in (HEALTHY, *daemon.survived)}


@pytest.mark.parametrize("name", RUNNING, ids=" ".join)
def test_a_daemon_that_keeps_running_shows_its_fault_and_a_healthy_one_no_error(name):
    errors = select_errors(RUNNING[name].entries, since=0)
    assert RUNNING[name].is_named_in(errors), errors


def test_a_healthy_start_shows_only_what_its_daemon_calls_an_error():
    starts = [run for (_, fault), run in (RUNNING | FAILURES).items() if fault in (HEALTHY, CRASH)]
    for start in starts:
        running = [entry for entry in start.entries if time_of(entry) < 5]  # The crash comes later.
        assert all(" error: " in line for line in select_errors(running, since=0)), start.daemon


@pytest.mark.parametrize("priority", "4567")
@pytest.mark.parametrize("text", ["(/etc/a.conf: Line 5) Unknown keyword 'b'", "cannot open db: Permission denied"])
def test_a_system_error_or_a_position_counts_at_any_priority(priority, text):
    entries = run(f"0 {priority} syslog reading the configuration", f"0 {priority} syslog {text}", "1 6 syslog bye")
    assert select_errors(entries, since=0) == (text,)
    assert select_excerpt(EXITED, [*entries, parse_line(exit_at(2))]).quotes == (text,)


@pytest.mark.parametrize("indent", ["", "\t"])
def test_the_frames_of_a_java_stack_trace_are_no_errors(indent):
    frames = [f"at java.base/sun.nio.ch.Net.bind(Net.java:{number})" for number in range(20)]
    frames += ["at a.B$C.<init>(Native Method)", "at a.ErrorHandler.fail(Unknown Source) ~[a.jar:1]", "... 12 more"]
    lines = ["Failed to start", *(indent + frame for frame in frames), "Caused by: a.BindException: no socket"]
    entries = run(*(f"0 2 syslog {line}" for line in lines))
    assert select_errors(entries, since=0) == (lines[0], lines[-1])


@pytest.mark.parametrize("name", FAILURES, ids=" ".join)
def test_the_cause_of_a_real_failure_is_shown_and_quoted(name):
    failure = FAILURES[name]
    excerpt = select_excerpt(failure.unit, failure.entries)
    assert not failure.cause or failure.is_named_in(excerpt.lines), excerpt.lines
    assert failure.is_named_in(excerpt.quotes) == (name not in MISQUOTED), excerpt.quotes


@pytest.mark.parametrize(
    "lines",
    [
        ["cannot chdir", ">a.conf line 3: typo", "errors found"],
        [">dial failed", ">panic: no ID", "/src/main.go:3"],
        ['  File "a.py", line 3, in main', "    raise KeyError(1)", ">KeyError: 1"],
        ["[ERROR] in worker", '  File "a.py", line 3, in f', '    die("Permission denied")', ">a.Halt: 1", "INFO bye"],
        ['  File "a.py", line 3, in f', ">KeyError: 1", "During ...", '  File "a.py", line 5, in f', ">a.NoSetting"],
        [">[warn] bind: Address already in use", "closing", "closed", ">fatal: no socket"],
        [">error: no peer", "bye"],
        ["no peer", ">fatal: no peer"],
        ["version 4", ">no leases"],
        ["Could not find my name", ">listen tcp :80: address already in use", "Unable to open logs"],
        ["Could not find my name", ">start failed", ">see the error log"],
        ["[warn] no cache: error: Permission denied", "level=info ready", '>{"level":"error","msg":"no quorum"}'],
        ["error: no state: No such file or directory", "loading", ">fatal: bind: Address already in use"],
        [">error: no state: No such file or directory", "loading", ">error: not a controller"],
        ["serving http://head:80/", "INFO bye"],
    ],
)
def test_the_marked_lines_are_quoted(lines):
    entries = run(*printed(*(line.removeprefix(">") for line in lines)))
    assert select_excerpt(EXITED, entries).quotes == tuple(line[1:] for line in lines if line[0] == ">")


@pytest.mark.parametrize(
    ("priority", "later", "is_quoted"),
    [
        (3, [exit_at(4000)], True),
        (3, [exit_at(6000)], False),
        (3, [exit_at(10), "90000 5 systemd Killing process 7"], True),
        (3, [*printed(*"abcde", at=2000), exit_at(2000)], False),
        (2, [*printed(*"abcde", at=9000), exit_at(9000)], True),
        (2, [exit_at(61000)], False),
        (3, [f"0 6 systemd:{ids.STARTING} Starting", exit_at(30000)], True),
    ],
)
def test_an_error_that_the_program_survived_is_not_quoted(priority, later, is_quoted):
    quotes = select_excerpt(EXITED, run(f"0 {priority} syslog no peer", *later)).quotes
    assert ("no peer" in quotes) == is_quoted


@pytest.mark.parametrize(
    ("signal", "priority", "age", "is_quoted"),
    [
        ("SEGV", 3, 0, False),
        ("SEGV", 2, 0, True),
        ("SEGV", 2, 9000, False),
        ("KILL", 2, 0, False),
        ("ABRT", 3, 0, True),
    ],
)
def test_a_signal_is_not_blamed_on_an_ordinary_error(signal, priority, age, is_quoted):
    unit = replace(EXITED, result="signal", main_exit=f"signal {signal}")
    assert bool(select_excerpt(unit, run(f"0 {priority} syslog no peer", exit_at(age))).quotes) == is_quoted


@pytest.mark.parametrize(
    ("earlier", "is_quoted"),
    [
        ([STARTED, "9 3 syslog [17] no plugin", STOPPING], False),
        ([STARTED, "9 3 syslog [17] no plugin"], True),
        ([STARTED, "9 3 syslog [17] no plugin", f"100 6 systemd:{ids.STOPPING} Stopping"], True),
        ([STARTED, "9 3 syslog [17] no plugin", STOPPING, FAILED], True),
        ([STARTED, "9000 3 syslog [17] no plugin", STOPPING], True),
        ([STARTED, f"5 6 systemd:{ids.RELOADING} Reloading", "9 3 syslog [17] no plugin", STOPPING], True),
    ],
)
def test_an_error_of_each_good_start_is_not_quoted(earlier, is_quoted):
    entries = run(*earlier, invocation="0") + run(STARTED, "9 3 syslog [23] no plugin", exit_at(10))
    assert bool(select_excerpt(EXITED, entries).quotes) == is_quoted


def test_a_line_belongs_to_its_own_run_although_journald_reads_it_late():
    entries = run(STARTED, "0 6 stdout? one", FAILED) + run(STARTED, *printed("next"), invocation="2")
    entries += run(*printed("two"))
    assert select_excerpt(EXITED, entries).lines == ("one", "two")
    looping = Unit("x.service", active_state="active", restarts=3, invocation_id="2")
    assert select_excerpt(looping, entries).lines == ("one", "two")
    assert select_excerpt(EXITED, entries, since=1).lines == ()


def test_the_error_is_kept_although_other_lines_follow_it():
    error = "dhcpd.conf line 3: semicolon expected."
    entries = run(*printed("version 4", error, *(f"advice {n}" for n in "abcdefgh")))
    assert select_excerpt(EXITED, entries).lines == (error, "advice f", "advice g", "advice h")


def test_last_lines_are_short_printable_and_not_those_of_systemd():
    entries = run(*printed("\x1b[31mbad\x1b[0m \x1b]0;title\x07\u202e", "x" * 9999, "", "x" * 9999))
    entries += run(f"0 2 journal:{ids.CORE_DUMPED} dumped core")
    assert select_excerpt(EXITED, entries).lines == ("bad ?]0;title??", "x" * MAX_LINE_LENGTH)
    assert select_excerpt(EXITED, run("0 6 systemd Failed to start x.")).lines == ()


def test_the_warnings_of_systemd_are_kept_if_the_program_has_said_nothing_or_has_not_run():
    warning = "Failed to load environment files: No such file or directory"
    entries = run(*printed("shutting down"), STARTED, f"0 4 systemd {warning}")
    assert select_excerpt(EXITED, entries[1:]) == Excerpt((warning,))
    assert select_excerpt(EXITED, entries).lines == ("shutting down",)
    assert select_excerpt(replace(EXITED, result="resources"), entries) == Excerpt((warning,), (warning,))


@pytest.mark.parametrize("result", ["exit-code", "resources", "protocol"])
def test_a_verdict_of_systemd_is_not_quoted_whatever_its_words(result):
    entries = run("0 3 systemd:be02cf6855d2428ba40df7e9d022f03d Failed to start PID file cleaner.")
    assert select_excerpt(replace(EXITED, result=result), entries).quotes == ()


@pytest.mark.parametrize(
    ("result", "quotes"), [("watchdog", ()), ("oom-kill", ()), ("timeout", ("no peer", "Can't open PID file"))]
)
def test_the_quotes_if_systemd_or_the_kernel_has_ended_the_program(result, quotes):
    entries = run("0 3 syslog no peer", "0 6 systemd Can't open PID file")
    assert select_excerpt(replace(EXITED, result=result), entries).quotes == quotes


def test_the_lines_of_several_units_have_the_cause_of_each():
    merged = merge_excerpts([Excerpt(tuple("abcdefgh"), ("h",)), Excerpt(tuple("xyz"), ("y",))])
    assert "".join(merged) == "abcdefhy"


_TEXTS = sorted({entry["MESSAGE"] for failure in FAILURES.values() for entry in failure.entries})
_LINES = st.lists(
    st.builds(
        "{} {} {} {}".format,
        st.integers(0, 9000),
        st.integers(0, 7),
        st.sampled_from(["stdout", "syslog", "stdout?", "systemd"]),
        st.sampled_from(_TEXTS) | st.sampled_from(["PID file", "error:"]) | st.text(max_size=9),
    ),
    max_size=30,
)


@given(_LINES, _LINES, st.sampled_from(["exit-code", "signal", "timeout", "resources"]))
def test_an_excerpt_is_small_and_independent_of_other_failed_runs(own, other, result):
    unit = replace(EXITED, result=result)
    entries = run(STARTED, *own)
    excerpt = select_excerpt(unit, entries)
    assert len(excerpt.lines) <= MAX_LINES
    assert len(excerpt.quotes) <= 2
    assert all(map(str.isprintable, excerpt.lines))
    before = run(STARTED, *other, FAILED, invocation="0")
    after = run(STARTED, *other, FAILED, invocation="2")
    assert select_excerpt(unit, before + entries + after) == excerpt


def test_a_syslog_message_without_a_unit_counts_only_during_the_run():
    entries = run(f"100 6 systemd:{ids.STARTING} Starting", FAILED)
    matched = run("50 2 syslog? early", "700 2 syslog? own", "2000 2 syslog? late")
    matched.append(parse_line("200 2 syslog? foreign") | {"_SYSTEMD_UNIT": "libvirtd.service"})
    assert select_excerpt(EXITED, add_unassigned(entries, ids.Invocation(entries), matched)).lines == ("own",)


def test_only_root_can_add_a_message_under_a_name_of_the_unit():
    entries = [{"SYSLOG_IDENTIFIER": name, "MESSAGE": "Starting X server: in.xd"} for name in ("xd", "x\0")]
    entries.append({"SYSLOG_IDENTIFIER": "systemd", "_PID": "1"})
    names = [f"SYSLOG_IDENTIFIER={name}" for name in ("x", "xd", "in.xd")]
    assert match_unassigned("x.service", entries) == ["_TRANSPORT=syslog", "_UID=0", *names]


def by_process(pid, text, at=0):
    return parse_line(f"{at} 6 stdout {text}") | {"_PID": str(pid)}


def reload_by(pid, *, fails):
    begin, exited, end = run(f"5 6 systemd:{ids.RELOADING} -", exit_at(7), f"8 6 systemd:{ids.RELOADED} -")
    exits = [exited | {"COMMAND": "ExecReload"}] if fails else []
    return [*run(STARTED), begin, by_process(pid, "[emerg] a.conf line 3", 6), *exits, end]


@given(st.integers(9, 99_000), st.sampled_from([(True, {}), (True, {"1": 50}), (False, {"1": 50})]))
def test_a_reload_command_is_not_blamed_for_a_later_exit(at, case):
    fails, main_pids = case
    entries = [*reload_by(60, fails=fails), by_process(50, "error: no peer", at), *run(exit_at(at))]
    assert select_excerpt(EXITED, entries, 0, main_pids) == Excerpt(("error: no peer",), ("error: no peer",))


@pytest.mark.parametrize("main_pids", [{}, {"1": 50}])
def test_the_lines_of_a_reload_explain_its_own_failure_and_that_of_their_writer(main_pids):
    assert select_excerpt(Unit("x.service", active_state="active"), reload_by(60, fails=True), 0, main_pids).quotes
    assert select_excerpt(EXITED, reload_by(50, fails=False) + run(exit_at(2000)), 0, main_pids).quotes


@pytest.mark.parametrize(
    ("main_pids", "kind", "is_quoted"),
    [({"1": 50}, "notify", False), ({"1": 50}, "forking", True), ({"2": 50}, "notify", True), ({"1": 32767}, "", True)],
)
def test_a_command_before_the_main_process_is_not_blamed(main_pids, kind, is_quoted):
    entries = [*run(f"0 6 systemd:{ids.STARTING} -"), by_process(40, "rm: Permission denied"), *run(exit_at(9))]
    assert bool(select_excerpt(replace(EXITED, type=kind), entries, 0, main_pids).quotes) == is_quoted


def test_only_a_journal_without_a_cause_is_said_to_lack_one():
    lacking = {name for name, failure in FAILURES.items() if select_excerpt(failure.unit, failure.entries).lacks_cause}
    assert ("mosquitto", "busy port") in lacking
    assert [name for name in lacking if FAILURES[name].cause or name[1] == "crash"] == []


_PROMETHEUS = (
    """ts=2026-12-31T16:31:13.614Z caller=main.go:932 level=error msg="Error reloading config" err="couldn't load """
    r"configuration (--config.file=\"/etc/prometheus/prometheus.yml\"): parsing YAML file /etc/prometheus/"
    r'prometheus.yml: yaml: unmarshal errors:\n  line 2: field scrape_confgs not found in type config.plain"'
)


@pytest.mark.parametrize(
    ("source", "text", "is_error"),
    [
        ("6 stdout", _PROMETHEUS, True),
        ("3 syslog", "bad hex constant at line 1 of /etc/dh", True),  # dnsmasq
        ("4 syslog", "ignoring nameserver 127.0.0.1 - local interface", False),
        ("6 stdout", "reload failed, keeping the old rules", True),
        ("6 stdout", "7 zones, 0 failed, no error, see error.log", False),
        ("6 stdout", "level=info cannot find a cache", False),
        ("3 systemd", "Failed to set a limit", False),
    ],
)
def test_the_errors_of_a_daemon_that_runs_on(source, text, is_error):
    entries = run(STARTED, "1000 3 syslog of the run before", invocation="0")
    entries += run(STARTED, "999 3 syslog before the action", f"1000 {source} {text}")
    assert select_errors(entries, since=1) == ((text,) if is_error else ())


@pytest.mark.parametrize(("last_words", "lacks_cause"), [("reading the leases", True), ("fatal: disk full", False)])
@pytest.mark.parametrize("complaint", ["Can't open PID file", "Killing process 7"])
def test_a_start_that_was_never_ready_has_its_cause_in_an_error_or_in_the_pid_file(last_words, lacks_cause, complaint):
    entries = run(*printed(last_words), f"0 6 systemd {complaint}")
    excerpt = select_excerpt(replace(EXITED, result="protocol"), entries)
    assert excerpt.lacks_cause == (lacks_cause and "PID file" not in complaint)
