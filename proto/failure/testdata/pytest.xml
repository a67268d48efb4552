<?xml version="1.0" encoding="utf-8"?><testsuites><testsuite name="pytest" errors="0" failures="2" skipped="0" tests="3" time="0.053" timestamp="2026-12-26T06:06:55.399294" hostname="ci"><testcase classname="test_cart" name="test_logs" time="0.001" /><testcase classname="test_cart" name="test_total" time="0.001"><failure message="assert 270 == 243&#10; +  where 270 = total([90, 90, 90])">def test_total():
        prices = [90, 90, 90]
&gt;       assert total(prices) == 243
E       assert 270 == 243
E        +  where 270 = total([90, 90, 90])

test_cart.py:12: AssertionError</failure></testcase><testcase classname="test_cart" name="test_other" time="0.000"><failure message="KeyError: 'tea'">def test_other():
&gt;       raise KeyError("tea")
E       KeyError: 'tea'

test_cart.py:15: KeyError</failure></testcase></testsuite></testsuites>