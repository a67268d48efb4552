package ui

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/proto/pb"
)

// Document prints the json=v2 format, with the same words and numbers as the text output. Schema
// describes it.
type Document struct {
	W    io.Writer
	Line bool // print each message on one line
}

// Print implements Printer.
func (d Document) Print(m proto.Message, _ func(*Table)) error {
	var w documentWriter
	w.message(m.ProtoReflect())
	var tidy bytes.Buffer
	err := w.err
	if err == nil && d.Line {
		err = json.Compact(&tidy, w.Bytes())
	} else if err == nil {
		err = json.Indent(&tidy, w.Bytes(), "", "  ")
	}
	if err != nil {
		return fmt.Errorf("render answer: %w", err)
	}
	tidy.WriteByte('\n')
	_, err = tidy.WriteTo(d.W)
	return err
}

// moments are the fields with a time since the epoch, by their names in a Document.
// Every other field in milliseconds is a duration.
var moments = map[protoreflect.Name]string{
	"at_ms": "at", "certificate_expires_ms": "certificate_expires_at", "committed_ms": "committed_at", "created_ms": "created_at", "ended_ms": "ended_at",
	"fair_start_ms": "fair_start_at", "first_seen_ms": "first_seen_at", "not_before_ms": "not_before", "now_ms": "now",
	"revoked_ms": "revoked_at", "saved_ms": "saved_at", "settled_ms": "settled_at", "since_ms": "since", "started_ms": "started_at", "submitted_ms": "submitted_at",
	"snapshot_ms": "snapshot_at", "last_backup_ms": "last_backup_at",
}

// moment is how a Document has a time: with milliseconds, so that texts sort as times do.
const moment = "2006-01-02T15:04:05.000Z"

// choices are the messages in which a number that is 0 was not chosen.
var choices = map[protoreflect.Name]bool{"PoolConfig": true, "JobSpec": true, "Limits": true, "ClientInPool": true}

// noneAtZero are the numbers that say "none" with 0 in any message.
var noneAtZero = map[protoreflect.Name]bool{
	"attempt": true, "exit_code": true, "first_job": true, "job": true, "last_contact_ms": true, "lease": true, "leash_ms": true, "max_queued": true,
	"max_running": true, "max_urgent_per_hour": true, "next_before": true, "seq": true,
}

// nameOf is a field's name in a Document.
func nameOf(f protoreflect.FieldDescriptor) string {
	if name, ok := moments[f.Name()]; ok {
		return name
	}
	if f.Name() == "last_heard_ms_ago" {
		return "last_heard_ms" // durations end in _ms
	}
	return string(f.Name())
}

// always says that a field is there whatever its value is: lists, yes or no, and most numbers.
func always(f protoreflect.FieldDescriptor) bool {
	switch f.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind, protoreflect.EnumKind:
		return f.IsList()
	case protoreflect.BoolKind:
		return f.ContainingOneof() == nil
	}
	_, isMoment := moments[f.Name()]
	return f.IsList() || !isMoment && !choices[f.ContainingMessage().Name()] && !noneAtZero[f.Name()]
}

// succeeded says that a message is the outcome of a build that ended well: 0 is an exit
// code there, and none in other outcomes.
func succeeded(m protoreflect.Message) bool {
	kind := m.Descriptor().Fields().ByName("kind")
	return kind != nil && kind.Enum() != nil && kind.Enum().Values().ByNumber(m.Get(kind).Enum()).Name() == "OUTCOME_SUCCEEDED"
}

// enumWord is a value of an enum in a Document: JOB_STATE_QUEUED is "queued". The value
// that says nothing is "".
func enumWord(values protoreflect.EnumValueDescriptors, n protoreflect.EnumNumber) string {
	v := values.ByNumber(n)
	switch {
	case n == 0:
		return ""
	case v == nil: // of a later version
		return fmt.Sprint(n)
	case v.Name() == "JOB_STATE_BACKOFF":
		return "back-off"
	}
	prefix := strings.TrimSuffix(string(values.ByNumber(0).Name()), "UNSPECIFIED")
	return words(string(v.Name()), prefix)
}

// documentWriter has the JSON that is written so far.
type documentWriter struct {
	bytes.Buffer
	err error
}

func (w *documentWriter) message(m protoreflect.Message) {
	w.WriteByte('{')
	separator := ""
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		if !m.Has(f) && !always(f) && (f.Name() != "exit_code" || !succeeded(m)) {
			continue
		}
		if f.Name() == "last_contact_ms" && m.Get(f).Int() < 0 { // never
			continue
		}
		w.WriteString(separator)
		w.scalar(nameOf(f))
		w.WriteByte(':')
		if job, ok := m.Interface().(*pb.Job); ok && f.Name() == "state" {
			w.scalar(State(job))
		} else {
			w.field(f, m.Get(f))
		}
		separator = ","
	}
	w.WriteByte('}')
}

func (w *documentWriter) field(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	if !f.IsList() {
		w.value(f, v)
		return
	}
	w.WriteByte('[')
	for i := range v.List().Len() {
		if i > 0 {
			w.WriteByte(',')
		}
		w.value(f, v.List().Get(i))
	}
	w.WriteByte(']')
}

func (w *documentWriter) value(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	_, isMoment := moments[f.Name()]
	switch {
	case f.Message() != nil:
		w.message(v.Message())
	case f.Enum() != nil:
		w.scalar(enumWord(f.Enum().Values(), v.Enum()))
	case isMoment:
		w.scalar(time.UnixMilli(v.Int()).UTC().Format(moment))
	case isHash(f):
		w.scalar(hex.EncodeToString(v.Bytes()))
	case f.Kind() == protoreflect.BytesKind:
		w.scalar(base64.StdEncoding.EncodeToString(v.Bytes()))
	default:
		w.scalar(v.Interface())
	}
}

func isHash(f protoreflect.FieldDescriptor) bool {
	return f.Kind() == protoreflect.BytesKind && strings.HasSuffix(string(f.Name()), "sha256")
}

func (w *documentWriter) scalar(v any) {
	enc := json.NewEncoder(&w.Buffer)
	enc.SetEscapeHTML(false)
	w.err = errors.Join(w.err, enc.Encode(v))
}
