// Vet runs the checks of go vet on packages and their tests. It reads the libraries' source, while
// go vet compiles them, which takes minutes for each further system.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
