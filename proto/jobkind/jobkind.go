// Package jobkind names kinds of jobs, such as "command" and "obuilder". A worker announces the
// kinds that it runs, and the cluster grants it no others. A kind has the name of the field of
// pb.JobSpec that contains the job's spec. Custom jobs have the kind "custom:NAME".
package jobkind

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/proto/pb"
)

// OBuilderLabel is the label of workers that run OBuilder jobs.
const OBuilderLabel = "obuilder"

// OClusterLabel is the label of OCluster's own workers, which connect through the gateway.
const OClusterLabel = "ocluster"

// Limits of what a worker may announce.
const (
	MaxKinds = 64
	maxName  = len(customField) + 1 + 63
)

// Check validates the list of job kinds that a worker announces.
func Check(kinds []string) error {
	if len(kinds) > MaxKinds {
		return fmt.Errorf("%d kinds of job, at most %d are allowed: "+
			"give some of them one kind, and tell them apart by the payload", len(kinds), MaxKinds)
	}
	for _, k := range kinds {
		if k == "" || len(k) > maxName {
			return fmt.Errorf("kind of job %.80q: its name has %d bytes, want 1 to %d", k, len(k), maxName)
		}
	}
	return nil
}

// Of returns a job's kind, or "" if this program does not know it.
func Of(spec *pb.JobSpec) string {
	if c := spec.GetCustom(); c != nil {
		return Custom(c.GetKind())
	}
	if f := spec.ProtoReflect().WhichOneof(kinds); f != nil {
		return names[f.Number()]
	}
	return ""
}

// OfBytes is Of for a marshalled specification. It decodes only the kind.
func OfBytes(spec []byte) string {
	for len(spec) > 0 {
		field, wire, n := protowire.ConsumeTag(spec)
		if n < 0 {
			return ""
		}
		spec = spec[n:]
		if name, ok := names[field]; ok {
			if name == customField {
				return Custom(customKind(spec))
			}
			return name
		}
		n = protowire.ConsumeFieldValue(field, wire, spec)
		if n < 0 {
			return ""
		}
		spec = spec[n:]
	}
	return ""
}

// Custom returns the name of a custom kind.
func Custom(kind string) string { return customField + ":" + kind }

// customField is the name of the field for custom jobs.
const customField = "custom"

// customKind returns CustomJob.kind from an encoded JobSpec.custom field. field starts at the
// length prefix.
func customKind(field []byte) string {
	job, n := protowire.ConsumeBytes(field)
	if n < 0 {
		return ""
	}
	return string(lastFieldValue(job, customKindNumber))
}

// SealedTo returns the id of the key that a marshalled job's secrets are encrypted to, or "".
func SealedTo(spec []byte) string {
	return string(lastFieldValue(lastFieldValue(spec, sealedNumber), sealedKeyNumber))
}

// KeptOn returns the kept_on field of a marshalled JobSpec, or "". The field names the worker whose
// kept job directory this job reopens.
func KeptOn(spec []byte) string { return string(lastFieldValue(spec, keptOnNumber)) }

// lastFieldValue returns the last value of a field in a marshalled message, or nil if the message is not
// valid.
func lastFieldValue(message []byte, field protowire.Number) (found []byte) {
	for len(message) > 0 {
		number, wire, n := protowire.ConsumeTag(message)
		if n < 0 {
			return nil
		}
		message = message[n:]
		n = protowire.ConsumeFieldValue(number, wire, message)
		if n < 0 {
			return nil
		}
		if number == field {
			found, _ = protowire.ConsumeBytes(message)
		}
		message = message[n:]
	}
	return found
}

var (
	sealedNumber    = new(pb.JobSpec).ProtoReflect().Descriptor().Fields().ByName("sealed").Number()
	keptOnNumber    = new(pb.JobSpec).ProtoReflect().Descriptor().Fields().ByName("kept_on").Number()
	sealedKeyNumber = new(pb.SealedSecrets).ProtoReflect().Descriptor().Fields().ByName("key").Number()
)

var customKindNumber = new(pb.CustomJob).ProtoReflect().Descriptor().Fields().ByName("kind").Number()

var (
	kinds = new(pb.JobSpec).ProtoReflect().Descriptor().Oneofs().ByName("kind")
	names = fieldNames(kinds.Fields())
)

func fieldNames(fields protoreflect.FieldDescriptors) map[protowire.Number]string {
	m := map[protowire.Number]string{}
	for i := range fields.Len() {
		m[fields.Get(i).Number()] = string(fields.Get(i).Name())
	}
	return m
}
