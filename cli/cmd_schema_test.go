//go:build linux

package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/local/bench"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// fillSampleMessage fills every field of a message. In each oneof it fills only the field at index
// pick.
func fillSampleMessage(m protoreflect.Message, pick int) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		if o := f.ContainingOneof(); o != nil && o.Fields().Get(min(pick, o.Fields().Len()-1)) != f {
			continue
		}
		v := sampleValue(m, f, pick)
		if f.IsList() {
			m.Mutable(f).List().Append(v)
		} else {
			m.Set(f, v)
		}
	}
}

func sampleValue(m protoreflect.Message, f protoreflect.FieldDescriptor, pick int) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.MessageKind:
		v := m.NewField(f)
		if f.IsList() {
			v = v.List().NewElement()
		}
		fillSampleMessage(v.Message(), pick)
		return v
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(1)
	case protoreflect.StringKind:
		return protoreflect.ValueOfString("text")
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes(bytes.Repeat([]byte{0xab}, 32))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(true)
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64(1.5)
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(7)
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(7)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(7)
	}
	return protoreflect.ValueOfInt64(7)
}

// sampleMessages returns an empty message of the type of the argument, and filled messages that
// cover each kind of job.
func sampleMessages(of proto.Message) []proto.Message {
	all := []proto.Message{of.ProtoReflect().New().Interface()}
	for pick := range 5 {
		m := of.ProtoReflect().New()
		fillSampleMessage(m, pick)
		all = append(all, m.Interface())
	}
	return all
}

// Scripts written for the first release read -o json, so its fields must keep their names and
// formats. testdata/json-v1.json holds that release's output for the sample messages.
func TestJSONStaysAsReleased(t *testing.T) {
	text, err := os.ReadFile("testdata/json-v1.json")
	testenv.Must(t, err)
	figure, err := json.Marshal(bench.Figure{Section: "s", Name: "n", Value: 1, Unit: "u", Limit: 2, Ratio: 3, Want: "w", Detail: "d"})
	if want := `{"section":"s","name":"n","value":1,"unit":"u","limit":2,"ratio":3,"want":"w","met":false,"detail":"d"}`; err != nil || string(figure) != want {
		t.Errorf("weir bench: %s, %v, was released as %s", figure, err, want)
	}
	var released map[string][][]any // indexed by command, message type and sample
	testenv.Must(t, json.Unmarshal(text, &released))
	e := &cmdenv.Env{}
	newRoot(e)
	now := map[string][]proto.Message{}
	for _, a := range e.JSONOutputs {
		now[a.Command.CommandPath()] = a.Messages
	}
	for command, messages := range released {
		for i, want := range messages {
			if i >= len(now[command]) {
				t.Errorf("%s does not print JSON any more", command)
				break
			}
			for j, m := range sampleMessages(now[command][i]) {
				var out bytes.Buffer
				testenv.Must(t, (ui.JSON{W: &out}).Print(m, nil))
				var got any
				testenv.Must(t, json.Unmarshal(out.Bytes(), &got))
				checkJSONSubset(t, command, want[j], got)
			}
		}
	}
}

// checkJSONSubset fails the test for anything in the released output (want) that the current output
// (got) lacks.
func checkJSONSubset(t *testing.T, at string, want, got any) {
	t.Helper()
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for name, value := range want {
			checkJSONSubset(t, at+"."+name, value, fields[name])
		}
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			t.Errorf("%s: %v, was released as %v", at, got, want)
			return
		}
		for i, value := range want {
			checkJSONSubset(t, fmt.Sprintf("%s[%d]", at, i), value, list[i])
		}
	default:
		if !reflect.DeepEqual(want, got) {
			t.Errorf("%s: %v, was released as %v", at, got, want)
		}
	}
}

// The output of every command validates against the schema that weir schema prints, and the schema
// names every field.
func TestSchemaIsTrue(t *testing.T) {
	e := &cmdenv.Env{}
	newRoot(e)
	for _, a := range e.JSONOutputs {
		path := a.Command.CommandPath()
		s, err := buildSchema(e, strings.TrimPrefix(path, "weir "))
		testenv.Must(t, err)
		for _, def := range s.Defs {
			def.AdditionalProperties = &jsonschema.Schema{Not: &jsonschema.Schema{}}
		}
		valid, err := s.Resolve(nil)
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		var printed []string
		for _, of := range a.Messages {
			for _, m := range sampleMessages(of) {
				var out bytes.Buffer
				testenv.Must(t, (ui.Document{W: &out, Line: true}).Print(m, nil))
				printed = append(printed, out.String())
			}
		}
		if len(a.Messages) == 0 {
			text, err := json.Marshal([]bench.Figure{{Name: "x"}, {Limit: 1, Ratio: 1, Want: "x", Detail: "x"}})
			testenv.Must(t, err)
			printed = append(printed, string(text))
		}
		for _, text := range printed {
			var got any
			testenv.Must(t, json.Unmarshal([]byte(text), &got))
			if err := valid.Validate(got); err != nil {
				t.Errorf("%s prints what its schema refuses: %v\n%s", path, err, text)
			}
		}
	}
}

func TestDocumentOfAJob(t *testing.T) {
	job := &pb.Job{
		Id: 7, Pool: "linux", Client: "a<b>\x1b\xff", State: pb.JobState_JOB_STATE_SETTLED, SubmittedMs: 1772357400250, Slots: 1,
		Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED},
		Attempts: []*pb.Attempt{{Number: 1, Worker: "w1", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_LOST},
			Log: &pb.LogInfo{Sha256: []byte{0xab, 1}}}},
		Spec: &pb.JobSpec{TimeLimitMs: 1500, Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: "k", Payload: []byte("hi")}}},
	}
	var out bytes.Buffer
	testenv.Must(t, (ui.Document{W: &out, Line: true}).Print(job, nil))
	want := `{"id":7,"pool":"linux","client":"a<b>\u001b` + "\ufffd" + `","spec":{"custom":{"kind":"k","payload":"aGk="},"urgent":false,` +
		`"time_limit_ms":1500,"labels":[],"retry_exit_codes":[],"cancel_on_disconnect":false,"pull":false,"artifacts":[],"inputs":[],"caches":[],"services":[],"require_artifacts":false,"streams":false,"joins_errors":false,"allow_shell":false,"forwards_ports":false,` +
		`"at_most_once":false,"only_reads_caches":false,"secret_env":[]},"state":"succeeded",` +
		`"outcome":{"kind":"succeeded","exit_code":0,"phases":[],"lacked_git_object":false,"unchanged_caches":[]},"submitted_at":"2026-03-01T09:30:00.250Z","cancel_requested":false,` +
		`"attempts":[{"number":1,"worker":"w1","outcome":{"kind":"worker lost","phases":[],"lacked_git_object":false,"unchanged_caches":[]},` +
		`"log":{"bytes":0,"sha256":"ab01","holders":[],"expired":false},"cached":false,"held":false,"never_started":false,"artifacts_forfeited":false}],"urgent":false,"slots":1,"priority":0,` +
		`"interactive":false,"goes_first":false,"at_most_once":false,"awaits_artifacts":false}` + "\n"
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", out.String(), want)
	}
}
