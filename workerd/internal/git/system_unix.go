//go:build unix

package git

import "os"

// newTraceFile returns a file for git's traces. Git gets it as file descriptor 3.
func (c *clone) newTraceFile() (*os.File, error) { return c.tempInputFile("") }

func nameTraceFile(*os.File) string     { return "3" }
func passTraceFile(f *os.File) *os.File { return f }
func closeTraceFile(f *os.File)         { _ = f.Close() } // it was only read

func (*Source) systemSettings() []string { return nil }

// missingDir returns a directory that does not exist, and that no other user can make.
func (*Source) missingDir() string { return "/nonexistent" }

// listShellDirs returns where sh and its tools are, unless that is in supervise.DefaultPath.
func listShellDirs(string) []string { return nil }
