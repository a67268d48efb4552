// Package transfer downloads a job's source and inputs, and uploads its bundles. It waits out outages of
// the cluster, and says whose fault a failure is. See docs/design/bundles.md.
package transfer
