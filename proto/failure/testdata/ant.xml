<?xml version="1.0" encoding="UTF-8" ?>
<testsuite errors="1" failures="0" hostname="w1" name="CartTest" skipped="0" tests="1" time="0.0" timestamp="2026-12-26T11:12:43">
  <error message="Database" type="java.lang.NoClassDefFoundError">java.lang.NoClassDefFoundError: Database
	at java.base/java.lang.ClassLoader.defineClass1(Native Method)
	at java.base/java.lang.ClassLoader.defineClass(ClassLoader.java:1017)
	at java.base/java.lang.ClassLoader.loadClass(ClassLoader.java:525)
	at java.base/java.lang.Class.forName0(Native Method)
	at java.base/java.lang.Class.forName(Class.java:467)
	at java.base/jdk.internal.reflect.NativeMethodAccessorImpl.invoke0(Native Method)
	at java.base/jdk.internal.reflect.NativeMethodAccessorImpl.invoke(NativeMethodAccessorImpl.java:77)
	at java.base/jdk.internal.reflect.DelegatingMethodAccessorImpl.invoke(DelegatingMethodAccessorImpl.java:43)
Caused by: java.lang.ClassNotFoundException: Database
	at java.base/java.lang.ClassLoader.loadClass(ClassLoader.java:525)
</error>
  <system-out><![CDATA[]]></system-out>
  <system-err><![CDATA[]]></system-err>
</testsuite>
