package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
)

var errWhole = errors.New("the output is complete")

// Output returns the output of a finished job. The outcome itself only holds outputs of up to
// 4 KiB; longer ones, of up to 1 MiB, are read from the job's log.
func (c *Client) Output(ctx context.Context, j *pb.Job) (string, error) {
	short := j.GetOutcome().GetOutput()
	ref, long := longoutput.Parse(short)
	if !long || len(j.Attempts) == 0 {
		return short, nil
	}
	output := make([]byte, 0, ref.Length)
	req := &pb.ReadLogRequest{Job: j.Id, Attempt: j.Attempts[len(j.Attempts)-1].Number, Offset: ref.Offset, Follow: true}
	err := c.Tail(ctx, req, func(d *pb.LogData) error {
		output = append(output, d.Data[:min(len(d.Data), cap(output)-len(output))]...)
		if len(output) == cap(output) {
			return errWhole
		}
		return nil
	})
	switch {
	case err != nil && !errors.Is(err, errWhole):
		return "", fmt.Errorf("read the output of job %d: %w", j.Id, err)
	case !ref.Is(string(output)): // the job itself has written text that looks like a reference
		return short, nil
	}
	return string(output), nil
}
