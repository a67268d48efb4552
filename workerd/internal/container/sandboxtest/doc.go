// Package sandboxtest tests implementations of obuilder.Sandbox. It needs root and busybox.
package sandboxtest
