// Package schema lists the ids of the interfaces and methods in OCluster's API. OCluster defines these
// numbers, so they must never change.
package schema

// Submission accepts jobs from one client. Capabilities that can be saved also implement Persistent.
const (
	Submission uint64 = 0xf4e8a768b32a7c42
	Submit     uint16 = 0

	Persistent uint64 = 0xc8cb212fcd9f5691
	Save       uint16 = 0
)

// Ticket represents a job from the moment it is submitted.
const (
	Ticket       uint64 = 0x9497c03b7ca5b27b
	TicketJob    uint16 = 0
	TicketCancel uint16 = 1
)

// Job represents a job that has been assigned to a worker.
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

// Progress is implemented by the caller, to receive progress reports.
const (
	Progress       uint64 = 0xd7529e2702cd958a
	ProgressReport uint16 = 0
)

// Registration admits the workers of a pool. Each gets a Queue, from which it pops its jobs.
const (
	Registration uint64 = 0xe098a12b91e35740
	Register     uint16 = 0

	Queue          uint64 = 0x817f986f80263aaf
	QueuePop       uint16 = 0
	QueueSetActive uint16 = 1
)

// Worker is implemented by each worker.
const (
	Worker                 uint64 = 0xe06eedcf95bf7905
	WorkerMetrics          uint16 = 0
	WorkerSelfUpdate       uint16 = 1
	WorkerAdditionalMetric uint16 = 2
)

// The union tags of the actions in a JobDescr.
const (
	ActionDocker   = 0
	ActionObuilder = 1
	ActionCustom   = 2
)
