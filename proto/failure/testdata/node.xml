<?xml version="1.0" encoding="utf-8"?>
<testsuites>
	<testcase name="logs" time="0.004189" classname="test"/>
	<testcase name="later" time="0.000746" classname="test" failure="not yet">
		<skipped type="todo" message="true"/>
		<failure type="testCodeFailure" message="not yet">
[Error [ERR_TEST_FAILURE]: not yet] {
  code: 'ERR_TEST_FAILURE',
  failureType: 'testCodeFailure',
  cause: Error: not yet
      at TestContext.&lt;anonymous> (/src/shop/node.spec.js:3:43)
      at Test.runInAsyncScope (node:async_hooks:206:9)
      at Test.run (node:internal/test_runner/test:796:25)
      at Test.processPendingSubtests (node:internal/test_runner/test:526:18)
      at Test.postRun (node:internal/test_runner/test:889:19)
      at Test.run (node:internal/test_runner/test:835:12)
      at async Test.processPendingSubtests (node:internal/test_runner/test:526:7)
}
		</failure>
	</testcase>
	<testsuite name="cart" time="0.002787" disabled="0" errors="0" tests="1" failures="1" skipped="0" hostname="ci">
		<testcase name="gives a discount" time="0.002241" classname="test" failure="Expected values to be strictly equal:270 !== 243">
			<failure type="testCodeFailure" message="Expected values to be strictly equal:270 !== 243">
Error [ERR_TEST_FAILURE]: Expected values to be strictly equal:

270 !== 243

    at new Promise (&lt;anonymous>)
    at Array.map (&lt;anonymous>) {
  code: 'ERR_TEST_FAILURE',
  failureType: 'testCodeFailure',
  cause: AssertionError [ERR_ASSERTION]: Expected values to be strictly equal:
  
  270 !== 243
  
      at TestContext.&lt;anonymous> (/src/shop/node.spec.js:4:66)
      at Test.runInAsyncScope (node:async_hooks:206:9)
      at Test.run (node:internal/test_runner/test:796:25)
      at Test.start (node:internal/test_runner/test:702:17)
      at node:internal/test_runner/test:1133:71
      at node:internal/per_context/primordials:482:82
      at new Promise (&lt;anonymous>)
      at new SafePromise (node:internal/per_context/primordials:450:29)
      at node:internal/per_context/primordials:482:9
      at Array.map (&lt;anonymous>) {
    generatedMessage: true,
    code: 'ERR_ASSERTION',
    actual: 270,
    expected: 243,
    operator: 'strictEqual'
  }
}
			</failure>
		</testcase>
	</testsuite>
	<testcase name="last" time="0.000237" classname="test"/>
	<!-- tests 4 -->
	<!-- suites 1 -->
	<!-- pass 2 -->
	<!-- fail 1 -->
	<!-- cancelled 0 -->
	<!-- skipped 0 -->
	<!-- todo 1 -->
	<!-- duration_ms 258.67784 -->
</testsuites>
