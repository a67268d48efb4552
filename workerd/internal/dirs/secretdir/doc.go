// Package secretdir keeps the secrets of attempts in files in memory, never on a disk. Each
// attempt has a directory that only its user can enter.
//
// Open removes the secrets that dead workers of this user have left, and does not touch those of
// running workers. It uses a directory only if nobody else can write to it, and makes a deleted one again.
//
// The kernel may swap this memory out: encrypt the swap, or have none.
package secretdir
