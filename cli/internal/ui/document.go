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
	w.writeMessage(m.ProtoReflect())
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
	_, err = d.W.Write(escapeRunnerCommandsInJSON(tidy.Bytes()))
	return err
}

// timestampFields maps the fields that hold a time since the epoch to their names in a Document.
// Every other field in milliseconds is a duration.
var timestampFields = map[protoreflect.Name]string{
	"at_ms":                  "at",
	"certificate_expires_ms": "certificate_expires_at",
	"committed_ms":           "committed_at",
	"created_ms":             "created_at",
	"ended_ms":               "ended_at",
	"fair_start_ms":          "fair_start_at",
	"first_seen_ms":          "first_seen_at",
	"not_before_ms":          "not_before",
	"now_ms":                 "now",
	"revoked_ms":             "revoked_at",
	"saved_ms":               "saved_at",
	"settled_ms":             "settled_at",
	"since_ms":               "since",
	"started_ms":             "started_at",
	"submitted_ms":           "submitted_at",
	"snapshot_ms":            "snapshot_at",
	"last_backup_ms":         "last_backup_at",
	"used_ms":                "used_at",
}

// timestampLayout always includes milliseconds, so that timestamps sort correctly as text.
const timestampLayout = "2006-01-02T15:04:05.000Z"

// optionalNumberMessages are the messages in which 0 means that a number was not set.
var optionalNumberMessages = map[protoreflect.Name]bool{
	"PoolConfig":   true,
	"JobSpec":      true,
	"Limits":       true,
	"ClientInPool": true,
	"Usage":        true,
}

// omittedAtZero are the numeric fields in which 0 means "none", in any message.
var omittedAtZero = map[protoreflect.Name]bool{
	"attempt":             true,
	"exit_code":           true,
	"first_job":           true,
	"job":                 true,
	"last_contact_ms":     true,
	"lease":               true,
	"leash_ms":            true,
	"max_queued":          true,
	"max_running":         true,
	"max_urgent_per_hour": true,
	"next_before":         true,
	"seq":                 true,
}

// documentName is a field's name in a Document.
func documentName(f protoreflect.FieldDescriptor) string {
	if name, ok := timestampFields[f.Name()]; ok {
		return name
	}
	if f.Name() == "last_heard_ms_ago" {
		return "last_heard_ms" // durations end in _ms
	}
	return string(f.Name())
}

// isAlwaysPresent reports whether a field is printed even if empty: lists, booleans and most numbers.
func isAlwaysPresent(f protoreflect.FieldDescriptor) bool {
	switch f.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind, protoreflect.EnumKind:
		return f.IsList()
	case protoreflect.BoolKind:
		return f.ContainingOneof() == nil
	}
	_, isMoment := timestampFields[f.Name()]
	isOptional := isMoment || optionalNumberMessages[f.ContainingMessage().Name()] || omittedAtZero[f.Name()]
	return f.IsList() || !isOptional
}

// isPrinted reports whether a Document shows the field f of m.
func isPrinted(m protoreflect.Message, f protoreflect.FieldDescriptor) bool {
	if m.Has(f) || isAlwaysPresent(f) {
		return true
	}
	return f.Name() == "exit_code" && isSuccessOutcome(m)
}

// isSuccessOutcome reports whether a message is the outcome of a successful build. An exit code of
// 0 is real there, while in other outcomes it means that there is none.
func isSuccessOutcome(m protoreflect.Message) bool {
	kind := m.Descriptor().Fields().ByName("kind")
	if kind == nil || kind.Enum() == nil {
		return false
	}
	value := kind.Enum().Values().ByNumber(m.Get(kind).Enum()) // nil for a value from a later release
	return value != nil && value.Name() == "OUTCOME_SUCCEEDED"
}

// enumWord returns an enum value as a Document prints it: JOB_STATE_QUEUED is "queued". The
// unspecified value is "".
func enumWord(values protoreflect.EnumValueDescriptors, n protoreflect.EnumNumber) string {
	v := values.ByNumber(n)
	switch {
	case n == 0:
		return ""
	case v == nil: // a value from a later release
		return fmt.Sprint(n)
	case v.Name() == "JOB_STATE_BACKOFF":
		return "back-off"
	}
	prefix := strings.TrimSuffix(string(values.ByNumber(0).Name()), "UNSPECIFIED")
	return enumToWords(string(v.Name()), prefix)
}

// documentWriter accumulates the JSON of a Document.
type documentWriter struct {
	bytes.Buffer
	err error
}

func (w *documentWriter) writeMessage(m protoreflect.Message) {
	w.WriteByte('{')
	separator := ""
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		if !isPrinted(m, f) {
			continue
		}
		if f.Name() == "last_contact_ms" && m.Get(f).Int() < 0 {
			// a negative value means that there was never any contact
			continue
		}
		w.WriteString(separator)
		w.writeScalar(documentName(f))
		w.WriteByte(':')
		if job, ok := m.Interface().(*pb.Job); ok && f.Name() == "state" {
			w.writeScalar(State(job))
		} else {
			w.writeField(f, m.Get(f))
		}
		separator = ","
	}
	w.WriteByte('}')
}

func (w *documentWriter) writeField(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	if !f.IsList() {
		w.writeValue(f, v)
		return
	}
	w.WriteByte('[')
	for i := range v.List().Len() {
		if i > 0 {
			w.WriteByte(',')
		}
		w.writeValue(f, v.List().Get(i))
	}
	w.WriteByte(']')
}

func (w *documentWriter) writeValue(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	_, isMoment := timestampFields[f.Name()]
	switch {
	case f.Message() != nil:
		w.writeMessage(v.Message())
	case f.Enum() != nil:
		w.writeScalar(enumWord(f.Enum().Values(), v.Enum()))
	case isMoment:
		w.writeScalar(time.UnixMilli(v.Int()).UTC().Format(timestampLayout))
	case isHash(f):
		w.writeScalar(hex.EncodeToString(v.Bytes()))
	case f.Kind() == protoreflect.BytesKind:
		w.writeScalar(base64.StdEncoding.EncodeToString(v.Bytes()))
	default:
		w.writeScalar(v.Interface())
	}
}

func isHash(f protoreflect.FieldDescriptor) bool {
	return f.Kind() == protoreflect.BytesKind && strings.HasSuffix(string(f.Name()), "sha256")
}

func (w *documentWriter) writeScalar(v any) {
	enc := json.NewEncoder(&w.Buffer)
	enc.SetEscapeHTML(false)
	w.err = errors.Join(w.err, enc.Encode(v))
}
