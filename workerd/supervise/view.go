package supervise

// View is how a command's view of the machine differs from the caller's. It ends with the command. A view
// other than the zero value needs a mode with namespaces (see Mode.HasNamespaces).
type View struct {
	// Mounts are made in this order, after Command.Hide.
	Mounts []Mount
	// Shared lists files and directories that stay as they are, although Mounts would cover them. Their
	// mount points are created in the mounts' sources. Paths that do not exist are skipped.
	Shared []string
	// PrivateIPC gives the command its own System V objects, message queues and session keyring.
	PrivateIPC bool
	// ClearKeys empties the keyrings that the kernel keeps for the command's user. It needs root.
	ClearKeys bool
	// Network is the path of a network namespace to join, such as /proc/PID/ns/net or /proc/self/fd/N, as
	// the caller sees it. It needs root.
	Network string
	// Is32Bit makes uname report the CPU's 32-bit mode, as linux32 does.
	Is32Bit bool
}

// Mount shows a file or directory in the place of another.
type Mount struct {
	Source   string // may be in a hidden directory; empty: mount a new tmpfs that all users may write to
	Target   string // must exist
	ReadOnly bool
}

func (v View) isZero() bool { return v.suitsRuntime() && v.Network == "" && !v.Is32Bit }

// suitsRuntime reports whether the view is possible in the mode Runtime.
func (v View) suitsRuntime() bool { return len(v.Mounts) == 0 && !v.PrivateIPC && !v.ClearKeys }
