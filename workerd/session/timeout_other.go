//go:build !linux

package session

import "syscall"

// setUserTimeout does nothing: only Linux has TCP_USER_TIMEOUT. Unanswered heartbeats and keep-alives
// end a dead connection.
func setUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }
