// Package bootid tells one run of this machine from the next. What was written without a sync can be trusted only
// in the run that has written it.
package bootid

import (
	"crypto/rand"
	"sync"
)

// Read returns a text that is different after each start of the machine. Where the system does not tell, it is
// different in each process.
var Read = sync.OnceValue(func() string {
	id, err := askSystem()
	if err != nil || id == "" {
		return rand.Text()
	}
	return id
})
