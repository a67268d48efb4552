<?xml version="1.0" encoding="UTF-8"?>
<testsuites tests="14" failures="10" errors="0" time="3.068391">
	<testsuite tests="11" failures="8" time="0.006000" name="example.org/shop/cart" timestamp="2026-12-26T12:33:42Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="example.org/shop/cart" name="TestFlaky/lock" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestFlaky/lock&#xA;    cart_test.go:11: this test passes&#xA;--- FAIL: TestFlaky/lock (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestFlaky" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestFlaky&#xA;--- FAIL: TestFlaky (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal/three" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal/three&#xA;    cart_test.go:20: total of 3 items: got 270, want 243&#xA;--- FAIL: TestTotal/three (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal&#xA;    cart_test.go:17: opening the cart&#xA;--- FAIL: TestTotal (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal/three" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal/three&#xA;    cart_test.go:20: total of 3 items: got 270, want 243&#xA;--- FAIL: TestTotal/three (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal&#xA;    cart_test.go:17: opening the cart&#xA;--- FAIL: TestTotal (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal/three" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal/three&#xA;    cart_test.go:20: total of 3 items: got 270, want 243&#xA;--- FAIL: TestTotal/three (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal&#xA;    cart_test.go:17: opening the cart&#xA;--- FAIL: TestTotal (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal/one" time="0.000000"></testcase>
		<testcase classname="example.org/shop/cart" name="TestFlaky/lock" time="0.000000"></testcase>
		<testcase classname="example.org/shop/cart" name="TestFlaky" time="0.000000"></testcase>
	</testsuite>
	<testsuite tests="3" failures="2" time="0.014000" name="example.org/shop/zed" timestamp="2026-12-26T12:33:42Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="example.org/shop/zed" name="TestSlow" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestSlow&#xA;    zed_test.go:12: this test passes&#xA;--- FAIL: TestSlow (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/zed" name="TestSlow" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestSlow&#xA;    zed_test.go:16: this test passes&#xA;--- FAIL: TestSlow (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/zed" name="TestSlow" time="0.000000"></testcase>
	</testsuite>
</testsuites>