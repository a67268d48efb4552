package ui

import (
	"fmt"
	"strconv"

	"github.com/weirbuild/weir/proto/pb"
)

// WorkerLoad returns a worker's used slots and all its slots, as in "3/8", or "9/8+1" with an extra slot.
func WorkerLoad(w *pb.Worker) string {
	if w.ExtraSlots == 0 {
		return fmt.Sprintf("%d/%d", w.UsedSlots, w.Slots)
	}
	return fmt.Sprintf("%d/%d+%d", w.UsedSlots, w.Slots, w.ExtraSlots)
}

// ShareCells returns three table cells for a client: its share of the slots, the slots that it
// holds, and its recent average. A client without jobs has no share.
func ShareCells(v *pb.ShareView) []string {
	share := "-"
	if v.ShareSlots > 0 {
		share = strconv.FormatFloat(v.ShareSlots, 'f', -1, 64)
	}
	return []string{share, strconv.FormatInt(v.HeldSlots, 10), strconv.FormatFloat(v.RecentSlots, 'f', 1, 64)}
}

// SlotsOf returns the slots that a job holds while it runs, and otherwise those that it asks for.
func SlotsOf(j *pb.Job) uint32 {
	if j.State == pb.JobState_JOB_STATE_RUNNING && len(j.Attempts) > 0 {
		if r := j.Attempts[len(j.Attempts)-1].Reservation; r != nil {
			return r.Slots
		}
	}
	return max(j.Slots, 1)
}
