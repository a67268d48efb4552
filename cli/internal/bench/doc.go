// Package bench implements `weir bench`. It measures clusters of real processes on this
// machine, with real disks, fsync and TLS. It compares each figure with the limit of the
// machine, measured in the same run: only these ratios can be compared between machines.
// docs/design/benchmarks.md says how each figure is measured.
package bench
