// Package dev implements `weir dev`: it runs a real cluster and a real build on this machine,
// and kills the leader in the middle of the build. Except for containers, it does not need root. It measures what
// happens, and leaves nothing running. Builds run as the current user (as nobody if that is
// root), so it is not for untrusted builds.
package dev
