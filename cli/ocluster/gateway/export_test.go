package gateway

// ForgetKeys lets gateways find all jobs without their request keys. The returned function
// ends that.
func ForgetKeys() (end func()) {
	was := keysKept
	keysKept = 0
	return func() { keysKept = was }
}
