<?xml version="1.0" encoding="UTF-8"?>
<testsuite name="(empty)"
	tests="9"
	failures="5"
	disabled="1"
	skipped="2"
	hostname=""
	time="1"
	timestamp="2026-12-26T11:12:09"
	>
	<testcase name="fine" classname="fine" time="0.00231298" status="run">
		<system-out>this test passes
</system-out>
	</testcase>
	<testcase name="total" classname="total" time="0.0102883" status="fail">
		<failure message=""/>
		<system-out>opening the cart
total of 3 items: got 270, want 243
closing the cart
</system-out>
	</testcase>
	<testcase name="stock" classname="stock" time="0.00377219" status="fail">
		<failure message=""/>
		<system-out>counting
the shelf is empty
</system-out>
	</testcase>
	<testcase name="crash" classname="crash" time="0.00159014" status="fail">
		<failure message=""/>
		<system-out></system-out>
	</testcase>
	<testcase name="slow" classname="slow" time="1.01524" status="fail">
		<failure message=""/>
		<system-out></system-out>
	</testcase>
	<testcase name="missing" classname="missing" time="0" status="notrun">
		<skipped message="Unable to find executable"/>
		<system-out>Unable to find executable: does-not-exist</system-out>
	</testcase>
	<testcase name="skipped" classname="skipped" time="0.0140704" status="notrun">
		<skipped message="SKIP_RETURN_CODE=77"/>
		<system-out></system-out>
	</testcase>
	<testcase name="disabled" classname="disabled" time="0" status="disabled">
		<system-out>Disabled</system-out>
	</testcase>
	<testcase name="memory" classname="memory" time="0.306548" status="fail">
		<failure message=""/>
		<system-out>=================================================================
==16505==ERROR: AddressSanitizer: heap-use-after-free on address 0x602000000010 at pc 0x55b3fb55d1cc bp 0x7ffdede338e0 sp 0x7ffdede338d8
READ of size 4 at 0x602000000010 thread T0
    #0 0x55b3fb55d1cb in total /src/shop/cart.c:5
    #1 0x55b3fb55d244 in main /src/shop/cart.c:17
    #2 0x7fb2f6445249 in __libc_start_call_main ../sysdeps/nptl/libc_start_call_main.h:58
    #3 0x7fb2f6445304 in __libc_start_main_impl ../csu/libc-start.c:360
    #4 0x55b3fb55d0c0 in _start (/src/shop/cart+0x10c0)

0x602000000010 is located 0 bytes inside of 12-byte region [0x602000000010,0x60200000001c)
freed by thread T0 here:
    #0 0x7fb2f66b76a8 in __interceptor_free ../../../../src/libsanitizer/asan/asan_malloc_linux.cpp:52
    #1 0x55b3fb55d238 in main /src/shop/cart.c:16
    #2 0x7fb2f6445249 in __libc_start_call_main ../sysdeps/nptl/libc_start_call_main.h:58

previously allocated by thread T0 here:
    #0 0x7fb2f66b83b7 in __interceptor_calloc ../../../../src/libsanitizer/asan/asan_malloc_linux.cpp:77
    #1 0x55b3fb55d1f1 in main /src/shop/cart.c:9
    #2 0x7fb2f6445249 in __libc_start_call_main ../sysdeps/nptl/libc_start_call_main.h:58

SUMMARY: AddressSanitizer: heap-use-after-free /src/shop/cart.c:5 in total
Shadow bytes around the buggy address:
  0x0c047fff7fb0: 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00
  0x0c047fff7fc0: 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00
  0x0c047fff7fd0: 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00
  0x0c047fff7fe0: 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00
  0x0c047fff7ff0: 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00 00
=&gt;0x0c047fff8000: fa fa[fd]fd fa fa fa fa fa fa fa fa fa fa fa fa
  0x0c047fff8010: fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa
  0x0c047fff8020: fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa
  0x0c047fff8030: fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa
  0x0c047fff8040: fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa
  0x0c047fff8050: fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa fa
Shadow byte legend (one shadow byte represents 8 application bytes):
  Addressable:           00
  Partially addressable: 01 02 03 04 05 06 07 
  Heap left redzone:       fa
  Freed heap region:       fd
  Stack left redzone:      f1
  Stack mid redzone:       f2
  Stack right redzone:     f3
  Stack after return:      f5
  Stack use after scope:   f8
  Global redzone:          f9
  Global init order:       f6
  Poisoned by user:        f7
  Container overflow:      fc
  Array cookie:            ac
  Intra object redzone:    bb
  ASan internal:           fe
  Left alloca redzone:     ca
  Right alloca redzone:    cb
==16505==ABORTING
</system-out>
	</testcase>
</testsuite>
