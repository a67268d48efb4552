// Package local runs a weir cluster on one machine for the demo, the benchmark and the process
// tests. Each node and worker is its own process, with TLS and real disks. The package leaves
// nothing running.
package local
