package mixed

import "testing"

func TestQuick(*testing.T)  {}
func TestSlow(*testing.T)   {}
func TestShrunk(*testing.T) {}
