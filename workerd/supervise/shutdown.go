package supervise

// ShutdownError means that a command's supervisor got SIGTERM, as every process does when the machine
// shuts down. The command's exit is then not its own result, even if it is a success.
type ShutdownError struct{ Exit Exit }

func (e *ShutdownError) Error() string {
	return "the worker's machine is shutting down: the job's supervisor got SIGTERM"
}
