package web

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// A job's page contains at most pageLines lines of the log. The script log.js fetches other ranges from
// serveLogLines, and gets new lines from followLog. Lines are numbered from 1. A log is "indexed" once logview
// has read what there is of it, and so knows the numbers of its lines.

const (
	pageLines         = 400                    // lines rendered into the page itself
	indexTimeout      = 200 * time.Millisecond // how long to wait for a large log to be indexed
	lastLinesTimeout  = 2 * time.Second        // how long to wait for the last lines, if indexing takes longer
	logSendInterval   = 100 * time.Millisecond // minimum time between two events to a viewer
	keepaliveInterval = 15 * time.Second       // on an idle event stream
	writeTimeout      = 20 * time.Second
)

// logData is the part of a log that is rendered into the page.
type logData struct {
	Lines    []logview.Line
	End      []logview.Line // the last lines, unnumbered, while the log is being indexed
	Steps    []stepData
	LastAt   int64 // when the last byte was written, in Unix milliseconds
	Total    int   // number of lines in the log
	Bytes    int64
	From     int // the first line shown, if the request has chosen it; otherwise 0
	Before   int // the last line before those shown
	After    int // the first line after them; 0 if there is none
	Indexed  bool
	Complete bool
	Why      string // why the log is incomplete or cannot be read
	Query    string // the text to search for
	Found    string // summary of the search result
}

// lineJSON is a line as log.js receives it: its number, its spans (CSS classes, text, and perhaps a link), and
// when it was written.
type lineJSON struct {
	N      int        `json:"n"`
	S      [][]string `json:"s,omitempty"`
	At     int64      `json:"t,omitempty"`
	Cut    bool       `json:"cut,omitempty"`    // the line was truncated
	Hidden bool       `json:"hidden,omitempty"` // the line was overwritten, or only marks the end of a step
	Own    bool       `json:"own,omitempty"`    // the worker wrote the line, not the build
}

type linesJSON struct {
	Lines  []lineJSON     `json:"lines"`
	Total  int            `json:"total"`
	Bytes  int64          `json:"bytes"`
	Done   bool           `json:"done"`
	Why    string         `json:"why,omitempty"`
	Steps  []logview.Step `json:"steps,omitempty"`
	LastAt int64          `json:"last,omitempty"`
}

// openLog opens the log that a request names. The caller must release it.
func (s *Server) openLog(r *http.Request, v *viewer) (*logview.Log, error) {
	j, err := readRequestedJob(r, v)
	if err != nil {
		return nil, err
	}
	a, err := selectedAttempt(r, j)
	if err != nil {
		return nil, err
	}
	if a == nil {
		return nil, fmt.Errorf("%w: no worker has started job %d yet, so it has no log", errBadRequest, j.Id)
	}
	return s.logs.Open(v.client, j.Id, a, stepMatcher(j)), nil
}

// initialLines returns the log lines to render into the page. These are the lines that the URL asks
// for, or else those around errorLine if it is not 0, or else the end of the log.
func (s *Server) initialLines(r *http.Request, v *viewer, j *pb.Job, a *pb.Attempt, errorLine int) (*logData, error) {
	if r.Header.Get(liveHeader) != "" { // a refresh: the browser already has the lines
		return &logData{}, nil
	}
	log := s.logs.Open(v.client, j.Id, a, stepMatcher(j))
	defer log.Release()
	ctx, cancel := context.WithTimeout(r.Context(), indexTimeout)
	defer cancel()
	state := v.redactState(log.WaitIndexed(ctx))
	d := &logData{
		Steps:    describeSteps(log.Steps(1), state.LastAt),
		LastAt:   state.LastAt,
		Total:    state.Lines,
		Bytes:    state.Bytes,
		Indexed:  state.Indexed,
		Complete: state.Complete,
		Why:      state.Why,
		Query:    r.FormValue("q"),
	}
	if state.Err != nil {
		d.Why = v.describeLogError(state.Err)
		d.Indexed = true
		if code, _ := classifyError(state.Err); code == http.StatusGone {
			d.Why = "the log is no longer kept"
		}
		return d, nil
	}
	if !state.Indexed {
		ctx, cancel := context.WithTimeout(r.Context(), lastLinesTimeout)
		defer cancel()
		d.Total, d.Steps = 0, nil                // log.js follows from the first line
		d.End, _ = log.LastLines(ctx, pageLines) // an error also stops the indexing, which reports it
		return d, nil
	}
	from := max(state.Lines-pageLines+1, 1)
	if n, err := strconv.Atoi(r.FormValue("from")); err == nil {
		from = min(max(n, 1), max(state.Lines, 1))
		d.From = from
	} else if d.Query != "" {
		found, more, err := log.Find(r.Context(), d.Query)
		if err != nil {
			return nil, err
		}
		d.Found = foundText(len(found), more)
		if len(found) > 0 {
			from = max(found[0]-3, 1)
			d.From = from
		}
	} else if errorLine > 0 {
		from = min(from, max(errorLine-pageLines/4, 1))
	}
	var err error
	d.Lines, err = log.Lines(r.Context(), from, pageLines)
	d.Before = from - 1
	if len(d.Lines) > 0 {
		if last := d.Lines[len(d.Lines)-1].Number; last < state.Lines {
			d.After = last + 1
		}
	}
	return d, err
}

// describeLogError says why a log cannot be read, for the one line below it. The overview says more about a cluster
// that does not answer.
func (v *viewer) describeLogError(err error) string {
	if code, title := classifyError(err); code == http.StatusServiceUnavailable {
		return title
	}
	return v.describeError(err)
}

// redactState hides the cluster's note about an incomplete log from viewers who may see only jobs,
// because the note may contain addresses.
func (v *viewer) redactState(state logview.State) logview.State {
	if v.JobsOnly && state.Why != "" {
		state.Why = "the rest of the log has not arrived"
	}
	return state
}

func foundText(n int, more bool) string {
	switch {
	case more:
		return fmt.Sprintf("more than %d lines", n)
	case n == 0:
		return "no matches"
	case n == 1:
		return "1 line"
	}
	return fmt.Sprintf("%d lines", n)
}

// serveRawLog sends the log exactly as the build wrote it.
func (s *Server) serveRawLog(w http.ResponseWriter, r *http.Request, v *viewer) error {
	j, err := readRequestedJob(r, v)
	if err != nil {
		return err
	}
	a, err := selectedAttempt(r, j)
	if err != nil {
		return err
	}
	if a == nil {
		return fmt.Errorf("%w: no worker has started job %d yet, so it has no log", errBadRequest, j.Id)
	}
	leave, err := s.streams.acquireStream(v.streams)
	if err != nil {
		return err
	}
	defer leave()
	h := w.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("X-Accel-Buffering", "no") // keep proxies from buffering the stream
	if r.FormValue("download") != "" {
		h.Set("Content-Disposition", fmt.Sprintf("attachment; filename=job-%d-attempt-%d.log", j.Id, a.Number))
	}
	out := http.NewResponseController(w)
	begun := false
	request := &pb.ReadLogRequest{Job: j.Id, Attempt: a.Number, Follow: r.FormValue("follow") != ""}
	err = v.client.Tail(r.Context(), request, func(d *pb.LogData) error {
		begun = begun || len(d.Data) > 0
		if err := out.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return err
		}
		if _, err := w.Write(d.Data); err != nil {
			return err
		}
		return out.Flush()
	})
	if begun && err != nil {
		panic(http.ErrAbortHandler) // so the client does not mistake this for the end of the log
	}
	return err
}

// serveLogLines sends a range of lines as JSON.
func (s *Server) serveLogLines(w http.ResponseWriter, r *http.Request, v *viewer) error {
	log, err := s.openLog(r, v)
	if err != nil {
		return err
	}
	defer log.Release()
	state := v.redactState(log.WaitIndexed(r.Context()))
	if state.Err != nil {
		return state.Err
	}
	from, _ := strconv.Atoi(r.FormValue("from")) // 0: from the beginning
	count, err := strconv.Atoi(r.FormValue("count"))
	if err != nil || count < 1 {
		count = pageLines
	}
	from = max(from, 1)
	data, _, err := renderLines(r.Context(), log, state, from, from, count)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_, err = w.Write(data)
	return err
}

// renderLines encodes up to count lines as JSON, and returns the number of the next line to send.
// If the last line is still incomplete, next is that line again. It omits the steps before line
// number known, which the viewer already has.
func renderLines(ctx context.Context, log *logview.Log, state logview.State, known, from, count int) (data []byte, next int, err error) {
	lines, err := log.Lines(ctx, from, count)
	if err != nil {
		return nil, from, err
	}
	// A partial line may have been added to the log since state was taken.
	lines = lines[:min(len(lines), max(state.Lines-from+1, 0))]
	next = from + len(lines)
	if state.Open && next > state.Lines {
		next = state.Lines
	}
	out := linesJSON{
		Lines:  make([]lineJSON, len(lines)),
		Total:  state.Lines,
		Bytes:  state.Bytes,
		Done:   state.Complete,
		Why:    state.Why,
		Steps:  log.Steps(known),
		LastAt: state.LastAt,
	}
	for i, l := range lines {
		out.Lines[i] = lineJSON{N: l.Number, At: l.At, Cut: l.Cut, Hidden: l.Hidden, Own: l.Own}
		for _, span := range l.Spans {
			parts := []string{span.Style.Classes(), span.Text}
			if span.Link != "" {
				parts = append(parts, span.Link)
			}
			out.Lines[i].S = append(out.Lines[i].S, parts)
		}
	}
	data, err = json.Marshal(out)
	return data, next, err
}

// findInLog sends the numbers of the lines that contain the query.
func (s *Server) findInLog(w http.ResponseWriter, r *http.Request, v *viewer) error {
	log, err := s.openLog(r, v)
	if err != nil {
		return err
	}
	defer log.Release()
	if state := log.WaitIndexed(r.Context()); state.Err != nil {
		return state.Err
	}
	found, more, err := log.Find(r.Context(), r.FormValue("q"))
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(struct {
		Lines []int  `json:"lines"`
		Text  string `json:"text"`
	}{append([]int{}, found...), foundText(len(found), more)})
}

// followLog streams new lines as server-sent events until the log is complete. Each event's id is the line to
// resume from.
func (s *Server) followLog(w http.ResponseWriter, r *http.Request, v *viewer) error {
	leave, err := s.streams.acquireStream(v.streams)
	if err != nil {
		return err
	}
	defer leave()
	log, err := s.openLog(r, v)
	if err != nil {
		return err
	}
	defer log.Release()
	next, err := strconv.Atoi(r.Header.Get("Last-Event-ID"))
	if err != nil {
		next, _ = strconv.Atoi(r.FormValue("from")) // 0: from the beginning
	}
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("X-Accel-Buffering", "no") // keep proxies from buffering the stream
	out := http.NewResponseController(w)
	send := func(text string, args ...any) error {
		if err := out.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(w, text, args...); err != nil {
			return err
		}
		return out.Flush()
	}
	if err := send(": weir\n\n"); err != nil {
		return nil
	}
	_ = s.sendLines(r.Context(), v, log, max(next, 1), send) // the response has begun; after an error the browser reconnects
	return nil
}

// sendLines sends a log's lines, from line next on, as server-sent events until the log is complete or fails.
// An event's id is the line to continue from. Lines that the job has redrawn are sent again, and a viewer that
// is far behind skips to the last page.
func (s *Server) sendLines(ctx context.Context, v *viewer, log *logview.Log, next int, send func(string, ...any) error) error {
	alive := time.Tick(keepaliveInterval)
	sent := int64(-1) // the log's size when the viewer was last up to date; -1: never
	why := ""         // state.Why at that time
	behind := false   // the last event did not reach the end of the log
	for {
		state := v.redactState(log.State())
		hasNews := state.Bytes != sent || state.Why != why || state.Complete
		switch {
		case state.Err != nil:
			return send("event: trouble\ndata: %s\n\n", oneLine(v.describeLogError(state.Err)))
		case state.Indexed && hasNews:
			// Go back to the first line that the job has overwritten since, but at most one page.
			if line, ok := log.FirstRedrawn(sent); ok && !behind {
				next = min(next, max(line, next-pageLines))
			}
			from := next
			if state.Lines-next > 2*pageLines { // skip ahead; the browser fetches the gap on demand
				from = state.Lines - pageLines
			}
			data, after, err := log.RenderShared(next, state, func() ([]byte, int, error) {
				return renderLines(ctx, log, state, next, from, logview.MaxLines)
			})
			if err == nil {
				err = send("id: %d\ndata: %s\n\n", after, data)
			}
			if err != nil {
				return err
			}
			behind = after < state.Lines && after > next
			next = after
			if behind { // the lines did not fit in one event
				continue
			}
			sent = state.Bytes
			why = state.Why
			if state.Complete {
				return send("event: end\ndata: \n\n")
			}
		}
		if err := retry.Sleep(ctx, logSendInterval); err != nil {
			return err
		}
		select {
		case <-state.Changed:
		case <-alive:
			if err := send(": still here\n\n"); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func oneLine(text string) string { return string(bytes.Join(bytes.Fields([]byte(text)), []byte(" "))) }
