// Package windowstest runs nodes on Linux and a worker for Windows under Wine. Run it with
// make test-windows.
package windowstest
