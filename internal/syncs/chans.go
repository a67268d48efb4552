package syncs

// This file has the operations on signalling channels that must not block.

// Wake wakes the goroutine that waits on c, which has a buffer of one. Repeated calls coalesce into one wake-up.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c is closed. Nothing may ever be sent on c, since IsClosed would receive it.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
