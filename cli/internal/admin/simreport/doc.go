// Package simreport runs a simulated workload under several policies, and compares the results in
// a table or a chart.
package simreport
