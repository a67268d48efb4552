<?xml version="1.0" encoding="UTF-8"?>
<testsuites tests="7" failures="6" errors="1" time="0.478065">
	<testsuite tests="0" failures="0" time="0.000000" name="" timestamp="0001-01-01T00:00:00Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
	</testsuite>
	<testsuite tests="0" failures="0" time="0.000000" name="example.org/shop/broken" timestamp="2026-12-26T11:12:35Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="" name="TestMain" time="0.000000">
			<failure message="Failed" type="">FAIL&#x9;example.org/shop/broken [build failed]&#xA;</failure>
		</testcase>
	</testsuite>
	<testsuite tests="5" failures="3" time="0.044000" name="example.org/shop/cart" timestamp="2026-12-26T11:12:35Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="example.org/shop/cart" name="TestTotal/three" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal/three&#xA;    cart_test.go:15: adding tea&#xA;    cart_test.go:16: total of 3 items: got 270, want 243&#xA;--- FAIL: TestTotal/three (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestTotal&#xA;=== PAUSE TestTotal&#xA;=== CONT  TestTotal&#xA;    cart_test.go:12: opening the cart&#xA;--- FAIL: TestTotal (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestOther" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestOther&#xA;=== PAUSE TestOther&#xA;=== CONT  TestOther&#xA;    cart_test.go:20: the cart is locked&#xA;--- FAIL: TestOther (0.00s)&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/cart" name="TestPrintsAnError" time="0.000000"></testcase>
		<testcase classname="example.org/shop/cart" name="TestTotal/one" time="0.000000"></testcase>
	</testsuite>
	<testsuite tests="0" failures="0" time="0.017000" name="example.org/shop/db" timestamp="2026-12-26T11:12:35Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="" name="TestMain" time="0.000000">
			<failure message="Failed" type="">cannot reach the database&#xA;FAIL&#x9;example.org/shop/db&#x9;0.017s&#xA;</failure>
		</testcase>
	</testsuite>
	<testsuite tests="2" failures="1" time="0.018000" name="example.org/shop/zed" timestamp="2026-12-26T11:12:35Z">
		<properties>
			<property name="go.version" value="go1.26.8 linux/amd64"></property>
		</properties>
		<testcase classname="example.org/shop/zed" name="TestExits" time="0.000000">
			<failure message="Failed" type="">=== RUN   TestExits&#xA;--- FAIL: TestExits (0.00s)&#xA;panic: assignment to entry in nil map [recovered, repanicked]&#xA;&#xA;goroutine 8 [running]:&#xA;testing.tRunner.func1.2({0x55d900, 0x6ccc30})&#xA;&#x9;testing/testing.go:1974 +0x232&#xA;testing.tRunner.func1()&#xA;&#x9;testing/testing.go:1977 +0x349&#xA;panic({0x55d900?, 0x6ccc30?})&#xA;&#x9;runtime/panic.go:860 +0x13a&#xA;example.org/shop/zed.TestExits(0x7c51a3d8488?)&#xA;&#x9;example.org/shop/zed/zed_test.go:18 +0x95&#xA;testing.tRunner(0x7c51a3d8488, 0x596370)&#xA;&#x9;testing/testing.go:2036 +0xea&#xA;created by testing.(*T).Run in goroutine 1&#xA;&#x9;testing/testing.go:2101 +0x4c5&#xA;</failure>
		</testcase>
		<testcase classname="example.org/shop/zed" name="TestFine" time="0.000000"></testcase>
	</testsuite>
</testsuites>