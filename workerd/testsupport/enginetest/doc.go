// Package enginetest provides the images and registries that tests of the build engine need.
// If something is missing, it skips the test or, with WEIR_NO_SKIP as in CI, fails it.
package enginetest
