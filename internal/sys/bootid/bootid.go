// Package bootid identifies the current boot of this machine. Data that was written without a sync
// can be trusted only until the next reboot.
package bootid

import (
	"crypto/rand"
	"sync"
)

// Read returns an id that is different after each boot of the machine. If the operating system
// provides none, the id is random and different in each process. Use AskSystem where it is unsafe to
// assume a reboot.
var Read = sync.OnceValue(func() string {
	id, err := AskSystem()
	if err != nil || id == "" {
		return rand.Text()
	}
	return id
})
