package platform

import (
	"runtime"

	"golang.org/x/sys/cpu"
)

// HasVariantHere reports whether this CPU has the instructions of the platform's variant, provided
// that it runs the architecture at all.
func (n Name) HasVariantHere() bool {
	switch n.Architecture() {
	case "amd64":
		return Of("amd64", findAMD64Level()).Accepts(n)
	case "arm":
		return runtime.GOARCH != "arm" || Native().Accepts(n)
	}
	return true
}

// findAMD64Level returns the highest microarchitecture level that this CPU supports.
func findAMD64Level() string {
	switch x := cpu.X86; {
	case !x.HasSSE42 || !x.HasPOPCNT || !x.HasCX16:
		return "v1"
	case !x.HasAVX2 || !x.HasBMI1 || !x.HasBMI2 || !x.HasFMA:
		return "v2"
	case !x.HasAVX512F || !x.HasAVX512BW || !x.HasAVX512CD || !x.HasAVX512DQ || !x.HasAVX512VL:
		return "v3"
	}
	return "v4"
}

// Native32Bit returns the platform of a 64-bit CPU's 32-bit mode, which not every model has, or "".
func Native32Bit() Name {
	switch runtime.GOARCH {
	case "amd64":
		return "linux/386"
	case "arm64":
		return "linux/arm/v8"
	}
	return ""
}
