// Package privatenettest runs a test on a simulated worker, whose network, outside and name server
// are all in namespaces of the test. Nothing that the test sends can leave them.
package privatenettest
