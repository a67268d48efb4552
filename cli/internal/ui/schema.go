package ui

import (
	"github.com/google/jsonschema-go/jsonschema"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/proto/pb"
)

// Schema describes a message as Document prints it. It adds the message, and every message nested
// in it, to defs.
func Schema(m proto.Message, defs map[string]*jsonschema.Schema) *jsonschema.Schema {
	return messageSchema(m.ProtoReflect().Descriptor(), defs)
}

func messageSchema(d protoreflect.MessageDescriptor, defs map[string]*jsonschema.Schema) *jsonschema.Schema {
	name := string(d.Name())
	ref := &jsonschema.Schema{Ref: "#/$defs/" + name}
	if defs[name] != nil {
		return ref
	}
	s := &jsonschema.Schema{Type: "object", Properties: map[string]*jsonschema.Schema{}}
	defs[name] = s
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		of := valueSchema(f, defs)
		if f.IsList() {
			of = &jsonschema.Schema{Type: "array", Items: of}
		}
		s.Properties[documentName(f)] = of
		s.PropertyOrder = append(s.PropertyOrder, documentName(f))
		if isAlwaysPresent(f) {
			s.Required = append(s.Required, documentName(f))
		}
	}
	return ref
}

func valueSchema(f protoreflect.FieldDescriptor, defs map[string]*jsonschema.Schema) *jsonschema.Schema {
	_, isMoment := timestampFields[f.Name()]
	switch {
	case f.Message() != nil:
		return messageSchema(f.Message(), defs)
	case f.Enum() != nil && f.Enum().Name() == "JobState":
		return jobStateSchema()
	case f.Enum() != nil:
		return enumSchema(f.Enum().Values())
	case isMoment:
		return &jsonschema.Schema{Type: "string", Format: "date-time"}
	case isHash(f):
		return &jsonschema.Schema{Type: "string", Pattern: "^[0-9a-f]{64}$"}
	}
	switch f.Kind() {
	case protoreflect.BytesKind:
		return &jsonschema.Schema{Type: "string", ContentEncoding: "base64"}
	case protoreflect.StringKind:
		return &jsonschema.Schema{Type: "string"}
	case protoreflect.BoolKind:
		return &jsonschema.Schema{Type: "boolean"}
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return &jsonschema.Schema{Type: "number"}
	}
	return &jsonschema.Schema{Type: "integer"}
}

func enumSchema(values protoreflect.EnumValueDescriptors) *jsonschema.Schema {
	s := &jsonschema.Schema{Type: "string"}
	for i := range values.Len() {
		if n := values.Get(i).Number(); n != 0 {
			s.Enum = append(s.Enum, enumWord(values, n))
		}
	}
	return s
}

// jobStateSchema returns the schema of a job's state, which lists the words that State can return.
func jobStateSchema() *jsonschema.Schema {
	s := enumSchema(pb.OutcomeKind(0).Descriptor().Values())
	s.Enum = append([]any{"queued", "back-off", "running", "cancelling"}, s.Enum...)
	return s
}
