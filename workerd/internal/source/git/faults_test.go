//go:build linux

package git

import "testing"

// The error of a failed command gives the cause, wherever git prints it.
func TestErrorLine(t *testing.T) {
	for said, want := range map[string]string{
		"fatal: unable to connect to h:\nh[0: 10.0.0.1]: errno=Connection refused\n\n":                                     "unable to connect to h: h[0: 10.0.0.1]: errno=Connection refused",
		"fatal: no such ref\nfatal: clone of 'u' into 's' failed\n":                                                        "no such ref",
		"sh: git@h: Permission denied (publickey).\r\nfatal: Could not read from remote repository.\n\nPlease make sure\n": "sh: git@h: Permission denied (publickey).",
		"fatal: Could not read from remote repository.\n":                                                                  "Could not read from remote repository.",
		"error: that ends so:":  "that ends so:",
		"nothing that is known": "nothing that is known",
		"":                      "git printed no error",
	} {
		if got := errorLine(said); got != want {
			t.Errorf("%q: %q, want %q", said, got, want)
		}
	}
}
