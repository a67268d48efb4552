package syncs

import "context"

// This file limits the wait for library calls that ignore their context.

// Await returns the result of call, or the cause of ctx if that ends first. The call then continues in the
// background, so use Await only for calls that cannot be cancelled.
func Await[T any](ctx context.Context, call func() (T, error)) (T, error) {
	var value, none T
	done := make(chan error, 1)
	go func() { // this goroutine ends when call returns
		var err error
		value, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
