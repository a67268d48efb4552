//go:build !linux

package command

func isMountedNoexec(string) bool { return false }
