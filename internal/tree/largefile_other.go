//go:build !linux

package tree

// LargeFile is a flag for os.Root's OpenFile that only Linux needs.
const LargeFile = 0
