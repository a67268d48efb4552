// Package bench implements `weir bench`. It measures clusters of real processes on this machine,
// with real disks, fsync and TLS. It compares each figure with a baseline that is measured in the
// same run, and that the code and the output call the machine's "limit". Only these ratios can be
// compared between machines. docs/design/benchmarks.md says how each figure is measured.
package bench
