package model

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// stagedUpload is a snapshot file that is being uploaded. The model never treats the file as a
// valid snapshot.
type stagedUpload struct {
	upload, parts uint64
	at            int64
}

func (m *Model) noteBackup(b *pb.Backup) fsm.Result {
	if b.GetSavedMs() <= 0 || b.GetEveryMs() < 0 {
		return refuse(fsm.Invalid)
	}
	if b.GetSavedMs() <= m.backup.GetSavedMs() {
		return fsm.Result{Repeat: true}
	}
	m.backup = b
	return fsm.Result{}
}

func (m *Model) stageSnapshot(c *pb.StageSnapshot) fsm.Result {
	switch {
	case c.GetUpload() == 0:
		m.staged = stagedUpload{}
		return fsm.Result{}
	case c.GetPart() == 0:
		m.staged = stagedUpload{upload: c.GetUpload()}
	case c.GetUpload() != m.staged.upload || c.GetPart() != m.staged.parts:
		return refuse(fsm.Refused)
	}
	m.staged.parts++
	m.staged.at = m.now
	return fsm.Result{}
}

func (m *Model) restoreSnapshot(c *pb.RestoreSnapshot) fsm.Result {
	if c.GetUpload() != m.staged.upload || c.GetParts() != m.staged.parts {
		return refuse(fsm.Refused)
	}
	return refuse(fsm.Invalid)
}
