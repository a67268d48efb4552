<?xml version="1.0" encoding="UTF-8"?>
<testsuites tests="4" failures="1" errors="0" time="0.004635">
	<testsuite tests="4" failures="1" time="0.005000" name="example.org/shop/cnt" timestamp="2026-12-26T12:36:04Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="example.org/shop/cnt" name="TestTwice" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTwice&#xA;    c_test.go:11: the cart is locked&#xA;--- FAIL: TestTwice (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cnt" name="TestFine" time="0.000000"></testcase>
		<testcase classname="example.org/shop/cnt" name="TestTwice" time="0.000000"></testcase>
		<testcase classname="example.org/shop/cnt" name="TestFine" time="0.000000"></testcase>
	</testsuite>
</testsuites>