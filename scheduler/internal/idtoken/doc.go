// Package idtoken verifies the identity tokens of CI systems and identity providers, and finds the rule
// that a token matches. It keeps no state, and its errors never quote a token.
//
// The design is described in docs/design/scheduler.md.
package idtoken
