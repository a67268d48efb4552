//go:build linux

package clustersim

import (
	"math"
	"math/rand/v2"
	"sync"
	"time"
)

// dice is a seeded source of random choices.
type dice struct {
	mu     sync.Mutex
	source *rand.Rand
}

func newDice(seed uint64) *dice { return &dice{source: rand.New(rand.NewPCG(seed, 1))} }

// fraction returns a number from 0 up to, but not including, 1.
func (d *dice) fraction() float64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.source.Float64()
}

// fork returns new dice. However often they are thrown, the later choices of d stay the same.
func (d *dice) fork() *dice { return newDice(math.Float64bits(d.fraction())) }

func (d *dice) chance(probability float64) bool { return d.fraction() < probability }

func (d *dice) upTo(limit time.Duration) time.Duration {
	return time.Duration(d.fraction() * float64(limit))
}

// between returns a duration whose logarithm is evenly distributed.
func (d *dice) between(least, limit time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(limit)/float64(least), d.fraction()))
}

func pick[T any](d *dice, from ...T) T { return from[int(d.fraction()*float64(len(from)))] }
