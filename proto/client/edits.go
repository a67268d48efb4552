package client

import (
	"context"
	"io"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

// prepareEdits sets p.connectEdits, which opens a second console for live edits and passes it to
// Console.Edits. The second console lasts as long as ctx.
func (p *remoteProcess) prepareEdits(ctx context.Context) {
	if p.local.Edits == nil {
		p.connectEdits = func() {}
		return
	}
	// Set Resume because the command's console has already started this id and written the audit
	// record.
	request := &pb.AttachRequest{Job: p.request.Job, Lease: p.request.Lease, Id: p.request.Id, Resume: true, Edits: true}
	edits := &remoteProcess{client: p.client, request: request, endpoint: console.New()}
	isReady := make(chan struct{})
	p.connectEdits = func() {
		close(isReady)
		p.local.Edits(&editStream{Writer: edits.endpoint.Data(), from: edits.endpoint})
	}
	p.helpers.Go(func() {
		defer edits.endpoint.Close()
		select {
		case <-isReady:
		case <-ctx.Done():
			return
		}
		if err := edits.stayAttached(context.WithValue(ctx, isSecondStream{}, true)); err != nil {
			p.fail(err)
		}
	})
}

// editStream is an io.ReadWriter over the data frames of a console.
type editStream struct {
	io.Writer
	from *console.Endpoint
	rest []byte
	err  error
}

func (s *editStream) Read(p []byte) (int, error) {
	for len(s.rest) == 0 && s.err == nil {
		var f *pb.ConsoleFrame
		f, s.err = s.from.NextFrame()
		if f.GetEnd() != nil {
			s.err = io.EOF
		}
		s.rest = f.GetData()
	}
	if len(s.rest) == 0 {
		return 0, s.err
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}
