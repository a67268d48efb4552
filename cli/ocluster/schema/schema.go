// Package schema names the interfaces of OCluster's API and their methods, as its programs
// send them. It promises that a number never changes: they are OCluster's, not ours.
package schema

// Submission takes jobs from one client. Persistent is what a capability that can be saved
// has as well.
const (
	Submission uint64 = 0xf4e8a768b32a7c42
	Submit     uint16 = 0

	Persistent uint64 = 0xc8cb212fcd9f5691
	Save       uint16 = 0
)

// Ticket stands for a job from its submit on.
const (
	Ticket       uint64 = 0x9497c03b7ca5b27b
	TicketJob    uint16 = 0
	TicketCancel uint16 = 1
)

// Job stands for a job that a worker has.
const (
	Job       uint64 = 0xca66fd1f972efccc
	JobLog    uint16 = 0
	JobResult uint16 = 1
	JobCancel uint16 = 2
)

// Admin manages the cluster.
const (
	Admin             uint64 = 0xdd51f35540dac6ad
	AdminPools        uint16 = 0
	AdminPool         uint16 = 1
	AdminAddClient    uint16 = 2
	AdminRemoveClient uint16 = 3
	AdminListClients  uint16 = 4
)

// PoolAdmin manages one pool.
const (
	PoolAdmin     uint64 = 0xd906b771b4082451
	PoolShow      uint16 = 0
	PoolWorkers   uint16 = 1
	PoolSetActive uint16 = 2
	PoolWorker    uint16 = 3
	PoolUpdate    uint16 = 4
	PoolSetRate   uint16 = 5
	PoolForget    uint16 = 6
	PoolDrain     uint16 = 7
)

// Progress is the caller's, and is told how far a call is.
const (
	Progress       uint64 = 0xd7529e2702cd958a
	ProgressReport uint16 = 0
)

// Registration lets workers of a pool in. Each gets a Queue, from which it takes its jobs.
const (
	Registration uint64 = 0xe098a12b91e35740
	Register     uint16 = 0

	Queue          uint64 = 0x817f986f80263aaf
	QueuePop       uint16 = 0
	QueueSetActive uint16 = 1
)

// Worker is the worker's own object.
const (
	Worker                 uint64 = 0xe06eedcf95bf7905
	WorkerMetrics          uint16 = 0
	WorkerSelfUpdate       uint16 = 1
	WorkerAdditionalMetric uint16 = 2
)

// The actions of a job's description, by their tag.
const (
	ActionDocker   = 0
	ActionObuilder = 1
	ActionCustom   = 2
)
