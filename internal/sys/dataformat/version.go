package dataformat

import "fmt"

// NewerError means that a file has a version that this program does not know.
type NewerError struct {
	Path         string
	Found, Known int
}

func (e *NewerError) Error() string {
	return fmt.Sprintf("%s has format version %d, and this program reads up to version %d: "+
		"start the weir release that wrote it, or a later one",
		e.Path, e.Found, e.Known)
}

// Check returns a *NewerError if the version found in a file is higher than the known
// one.
func Check(path string, found, known int) error {
	if found > known {
		return &NewerError{Path: path, Found: found, Known: known}
	}
	return nil
}
