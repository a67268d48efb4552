// Package archtest tests 32-bit clients, workers and images with a 64-bit node. make test-386 runs
// the tests for 386 on this machine, and make test-arm runs those for ARM in a virtual machine.
package archtest
