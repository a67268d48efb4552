package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Tail calls the function each with an attempt's log, from the request's offset on. If a node
// fails, Tail continues at the same byte with another node. With req.Follow it ends when the log is
// complete, otherwise at the current end of the log. The last call has Complete or IncompleteWhy
// set. The data is valid only during the call. With req.Times, [LogTimes] tells when the data was
// written.
func (c *Client) Tail(ctx context.Context, req *pb.ReadLogRequest, each func(*pb.LogData) error) error {
	return c.tailLog(ctx, req, cursor{attempt: req.Attempt, offset: req.Offset, room: make([]byte, 0, initialBufferSize)}, each)
}

// initialBufferSize is enough for the output that a build usually writes at once.
const initialBufferSize = 16 << 10

func (c *Client) tailLog(ctx context.Context, req *pb.ReadLogRequest, at cursor, each func(*pb.LogData) error) error {
	for !at.done {
		err := c.streamWithRetries(ctx, pb.JobService_ReadLog_FullMethodName, !req.Follow, func(ctx context.Context, alive func()) error {
			s, err := c.Jobs().ReadLog(ctx, &pb.ReadLogRequest{
				Job: req.Job, Attempt: at.attempt, Offset: at.offset, Follow: req.Follow, Local: req.Local, Stale: req.Stale, Packed: true,
				Times: req.Times,
			})
			if err != nil {
				return err
			}
			at.silence.noteStream(true)
			defer at.silence.noteStream(false)
			return at.drainStream(s.Recv, alive, &c.notices.outage, each)
		})
		if errors.Is(err, errReplaced) {
			return each(&pb.LogData{Attempt: at.attempt, Offset: at.offset, IncompleteWhy: errReplaced.Error()})
		}
		if Reason(err) == reason.Invalid && at.offset != req.Offset { // the log is now shorter than what was read of it
			return each(&pb.LogData{Attempt: at.attempt, Offset: at.offset, IncompleteWhy: shrunk})
		}
		if err != nil {
			return fmt.Errorf("read log of job %d: %w", req.Job, stripNothingChanged(err))
		}
		if !req.Follow {
			return nil
		}
	}
	return nil
}

const shrunk = "its worker restarted and had lost the end of it"

var errReplaced = errors.New("the cluster was restored or recovered, and has started the attempt again; `weir logs` shows the new log")

// cursor is the read position in a job's log: an attempt and the offset of the next byte.
type cursor struct {
	attempt uint32
	lease   uint64
	offset  int64
	done    bool
	// room is a reused buffer for decompressed data. If it is nil, each message gets its own
	// memory, and the caller may keep the data.
	room    []byte
	note    string   // the last note, unless data came after it
	silence *silence // may be nil
}

// drainStream passes the messages of one log stream to each, unpacked, and advances the cursor. It calls alive
// for every message except a note that the log is paused. It fails if the attempt's lease has changed, since
// the stream then carries another log.
func (c *cursor) drainStream(recv func() (*pb.LogData, error), alive func(), o *outage, each func(*pb.LogData) error) error {
	for {
		d, err := recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		c.lease = cmp.Or(c.lease, d.Lease)
		if d.Lease != 0 && d.Lease != c.lease {
			return &callerError{errReplaced}
		}
		if d.Note != "" { // This message only says that the log is paused.
			o.suspectNoLeader(leaderChangeTimeout)
			if d.Note == c.note || o.isTold() {
				continue
			}
			c.note = d.Note
		} else {
			alive()
			c.note = ""
		}
		if len(d.Packed) > 0 {
			if d.Data, err = logpack.Unpack(c.room, d.Packed); err != nil {
				return err
			}
			d.Packed = nil
			if c.room != nil {
				c.room = d.Data
			}
		}
		if err := c.advancePast(d); err != nil {
			return err
		}
		if err := each(d); err != nil {
			return &callerError{err}
		}
	}
}

// advancePast trims from d the bytes that were already read, and moves the cursor to the end of d.
func (c *cursor) advancePast(d *pb.LogData) error {
	if c.attempt == 0 {
		c.attempt = d.Attempt
	}
	c.done = d.Complete || d.IncompleteWhy != "" // the log also ends if its worker was lost
	if len(d.Data) == 0 {
		return nil
	}
	if c.offset < 0 {
		c.offset = d.Offset
	}
	seen := c.offset - d.Offset
	if seen < 0 {
		return &callerError{fmt.Errorf("log of attempt %d: bytes %d to %d are missing in the answer", d.Attempt, c.offset, d.Offset)}
	}
	seen = min(seen, int64(len(d.Data)))
	d.Data = d.Data[seen:]
	d.Offset += seen
	c.offset += int64(len(d.Data))
	return nil
}
