// Package citest tests weir in CI. It runs the scripts of examples/ci, and of the actions of earlier
// releases, in fresh checkouts with their CI system's variables. make test-gitea also runs the
// workflows on a real Gitea.
package citest
