package plan

// Explainer describes a pool to users and operators: why jobs wait, what workers run, and the clients'
// shares. It decides nothing, and changes only its own caches, some of which lie in classes and limits.
// Its methods are in explain*.go, show.go and share.go. They must not run concurrently with any other
// call to the Explainer or its Pool.
type Explainer struct {
	pool *Pool

	capacityGeneration uint64     // counts calls of InvalidateCapacity, from 1
	fairShares         fairShares // cached for Why
}

// Explainer returns the pool's only Explainer.
func (p *Pool) Explainer() *Explainer { return &p.explainer }
