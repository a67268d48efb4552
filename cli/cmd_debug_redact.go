package cli

import "regexp"

// secretForms match weir's own secrets and passwords in URLs. Nodes never write secrets into their
// diagnostics, but a user may have put one into a reason or a name.
var secretForms = []struct {
	form *regexp.Regexp
	with string
}{
	{regexp.MustCompile(`wt1_[A-Za-z0-9_-]+`), "wt1_HIDDEN"},
	{regexp.MustCompile(`(?i)AGE-SECRET-KEY-1[A-Z0-9]+`), "AGE-SECRET-KEY-HIDDEN"},
	{regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|$)`), "PRIVATE KEY HIDDEN"},
	{regexp.MustCompile(`(://[^/\s:@"']*):[^/\s@"']+@`), "$1:HIDDEN@"},
}

// redactSecrets removes secrets from a file for a support request.
func redactSecrets(text []byte) []byte {
	for _, s := range secretForms {
		text = s.form.ReplaceAll(text, []byte(s.with))
	}
	return text
}
