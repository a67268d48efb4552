package fsm

import (
	"iter"
	"math/bits"
)

// clientJobs is a bitmap of which of 64 consecutive jobs belong to a client.
type clientJobs struct {
	client string
	word   uint64 // job id divided by 64
	bits   uint64
}

func (s *State) addClientJob(client string, id JobID) {
	c := s.clientJobsEntry(client, id)
	c.bits |= 1 << (id % 64)
	s.byClient.set(c)
}

func (s *State) dropClientJob(client string, id JobID) {
	c := s.clientJobsEntry(client, id)
	c.bits &^= 1 << (id % 64)
	if c.bits == 0 {
		s.byClient.del(c)
		return
	}
	s.byClient.set(c)
}

// clientJobsEntry returns the bitmap that covers a job. It is empty if the client has no job in it.
func (s *State) clientJobsEntry(client string, id JobID) clientJobs {
	key := clientJobs{client: client, word: uint64(id) / 64}
	if c, ok := s.byClient.get(key); ok {
		return c
	}
	return key
}

// jobsOf returns the ids of a client's jobs in descending order, starting at from.
func (s *State) jobsOf(client string, from JobID) iter.Seq[JobID] {
	return func(yield func(JobID) bool) {
		for c := range s.byClient.descendFrom(clientJobs{client: client, word: uint64(from) / 64}) {
			if c.client != client {
				return
			}
			for left := c.bits; left != 0; {
				bit := 63 - bits.LeadingZeros64(left)
				left &^= 1 << bit
				if id := JobID(c.word*64 + uint64(bit)); id <= from && !yield(id) {
					return
				}
			}
		}
	}
}
