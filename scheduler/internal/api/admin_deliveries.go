package api

import (
	"github.com/weirbuild/weir/proto/pb"
)

// countDeliveries sets Worker.deliveries. It reads a state that is no older than the workers' counts of running
// jobs, so an attempt that ends meanwhile is counted at least once.
func (s *adminService) countDeliveries(workers []*pb.Worker) {
	type workerName struct{ pool, name string }
	byName := make(map[workerName]*pb.WorkerDeliveries, len(workers))
	for _, w := range workers {
		w.Deliveries = new(pb.WorkerDeliveries)
		byName[workerName{w.Pool, w.Name}] = w.Deliveries
	}
	st := s.Store.Copy(nil)
	for j := range st.AllJobs() {
		for i := range j.Attempts {
			a := &j.Attempts[i]
			isAwaited := j.AwaitsArtifacts() && a == j.Last()
			if a.Outcome == nil || (a.Log != nil && !isAwaited) {
				continue
			}
			d := byName[workerName{j.Pool, a.Worker}]
			// What an earlier machine with this name had is lost already.
			if w, ok := st.Worker(j.Pool, a.Worker); d == nil || !ok || !a.HeldBy(w.Name, w.Key[:]) {
				continue
			}
			if isAwaited {
				d.Artifacts++
			}
			if a.Log == nil {
				d.Logs++
				d.StoredLogBytes += s.Logs.CountStoredBytes(j.ID, a.No)
			}
		}
	}
}
