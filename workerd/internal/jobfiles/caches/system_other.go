//go:build !linux

package caches

import (
	"errors"
)

var errNoContainers = errors.New("caches in containers need Linux")

func (c *Caches) findInImage(*openCache) (string, error) { return "", errNoContainers }
func (c *Caches) mountIntoPlace(*openCache) error        { return errNoContainers }
