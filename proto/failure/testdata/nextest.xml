<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="nextest-run" tests="3" failures="1" errors="0" uuid="e666ef25-af68-4667-ae88-4dd945669066" timestamp="2026-12-26T11:12:15.396+00:00" time="0.143">
    <testsuite name="shop" tests="3" disabled="0" errors="0" failures="1">
        <testcase name="tests::a_panics" classname="shop" timestamp="2026-12-26T11:12:15.398+00:00" time="0.026">
        </testcase>
        <testcase name="tests::b_flaky" classname="shop" timestamp="2026-12-26T11:12:15.455+00:00" time="0.024">
            <flakyFailure timestamp="2026-12-26T11:12:15.424+00:00" time="0.025" message="thread &apos;tests::b_flaky&apos; (16688) panicked at src/lib.rs:8:97" type="test failure with exit code 101">thread &apos;tests::b_flaky&apos; (16688) panicked at src/lib.rs:8:97:
this test passes
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
                <system-out>
running 1 test
test tests::b_flaky ... FAILED

failures:

failures:
    tests::b_flaky

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 6 filtered out; finished in 0.00s

</system-out>
                <system-err>
thread &apos;tests::b_flaky&apos; (16688) panicked at src/lib.rs:8:97:
this test passes
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
            </flakyFailure>
        </testcase>
        <testcase name="tests::discount" classname="shop" timestamp="2026-12-26T11:12:15.479+00:00" time="0.027">
            <failure message="thread &apos;tests::discount&apos; (16692) panicked at src/lib.rs:11:45" type="test failure with exit code 101">thread &apos;tests::discount&apos; (16692) panicked at src/lib.rs:11:45:
assertion `left == right` failed
  left: 270
 right: 243
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace</failure>
            <rerunFailure timestamp="2026-12-26T11:12:15.507+00:00" time="0.032" message="thread &apos;tests::discount&apos; (16694) panicked at src/lib.rs:11:45" type="test failure with exit code 101">thread &apos;tests::discount&apos; (16694) panicked at src/lib.rs:11:45:
assertion `left == right` failed
  left: 270
 right: 243
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
                <system-out>
running 1 test
adding tea
test tests::discount ... FAILED

failures:

failures:
    tests::discount

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 6 filtered out; finished in 0.00s

</system-out>
                <system-err>
thread &apos;tests::discount&apos; (16694) panicked at src/lib.rs:11:45:
assertion `left == right` failed
  left: 270
 right: 243
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
            </rerunFailure>
            <system-out>
running 1 test
adding tea
test tests::discount ... FAILED

failures:

failures:
    tests::discount

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 6 filtered out; finished in 0.01s

</system-out>
            <system-err>
thread &apos;tests::discount&apos; (16692) panicked at src/lib.rs:11:45:
assertion `left == right` failed
  left: 270
 right: 243
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
        </testcase>
    </testsuite>
</testsuites>
