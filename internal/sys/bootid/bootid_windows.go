package bootid

import (
	"fmt"

	"golang.org/x/sys/windows/registry"
)

// AskSystem returns the number of boots that Windows has counted.
func AskSystem() (string, error) {
	key, err := registry.OpenKey(registry.LOCAL_MACHINE,
		`SYSTEM\CurrentControlSet\Control\Session Manager\Memory Management\PrefetchParameters`, registry.QUERY_VALUE)
	if err != nil {
		return "", err
	}
	defer func() { _ = key.Close() }() // the key was only read
	count, _, err := key.GetIntegerValue("BootId")
	return fmt.Sprint(count), err
}
