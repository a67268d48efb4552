package api

import (
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/weirbuild/weir/proto/pb"
)

// method describes a gRPC method for the forwarder.
type method struct {
	desc  grpc.StreamDesc
	out   protoreflect.MessageType
	in    protoreflect.MessageType
	local bool // answered by the node that was asked
	read  bool // changes nothing: may be repeated
	yield bool // the leader may transfer leadership before it answers
}

// methods maps the full name of every method of every service to its description.
var methods = sync.OnceValue(func() map[string]*method {
	return describeMethods(pb.File_weir_v1_client_proto, pb.File_weir_v1_admin_proto, pb.File_weir_v1_worker_proto,
		pb.File_weir_v1_node_proto, pb.File_weir_v1_backup_proto, pb.File_weir_v1_files_proto, pb.File_weir_v1_console_proto)
})

// localMethods are answered by the node that is asked. Workers' streams are redirected or
// relayed by rules of their own, and any node serves logs and pieces.
var localMethods = []string{
	pb.JobService_ReadLog_FullMethodName,
	pb.JobService_WatchEvents_FullMethodName,
	pb.WorkerService_Session_FullMethodName,
	pb.WorkerService_ShipLogs_FullMethodName,
	pb.WorkerService_AwaitTakeover_FullMethodName,
	pb.ConsoleService_Answer_FullMethodName,
	pb.Membership_Hello_FullMethodName,
	pb.Membership_Join_FullMethodName,
	pb.Membership_Status_FullMethodName,
	pb.Membership_ReadNodeLog_FullMethodName,
	pb.Membership_Diagnose_FullMethodName,
	pb.Membership_ListGossipKeys_FullMethodName,
	pb.Membership_ChangeGossipKeys_FullMethodName,
	pb.NodeService_ReplicateLogs_FullMethodName,
	pb.NodeService_LogStatus_FullMethodName,
	pb.NodeService_WorkerPage_FullMethodName,
	pb.NodeService_MissingPieces_FullMethodName,
	pb.FileService_PutPiece_FullMethodName,
	pb.FileService_GetPiece_FullMethodName,
	pb.FileService_SignPiece_FullMethodName,
	pb.BackupService_Save_FullMethodName,
}

// yieldMethods make a leader transfer leadership before it answers.
var yieldMethods = []string{
	pb.Membership_TransferLeadership_FullMethodName,
	pb.Membership_RemoveMember_FullMethodName,
	pb.Membership_SetVote_FullMethodName,
	pb.BackupService_Restore_FullMethodName,
}

var readMethods = []string{
	pb.JobService_GetJob_FullMethodName,
	pb.JobService_ListJobs_FullMethodName,
	pb.JobService_Explain_FullMethodName,
	pb.JobService_ReportPool_FullMethodName,
	pb.JobService_Watch_FullMethodName,
	pb.JobService_WatchSettled_FullMethodName,
	pb.JobService_WatchEvents_FullMethodName,
	pb.AdminService_ListPools_FullMethodName,
	pb.AdminService_GetPool_FullMethodName,
	pb.AdminService_ListClients_FullMethodName,
	pb.AdminService_ListCapabilities_FullMethodName,
	pb.AdminService_ListWorkers_FullMethodName,
	pb.AdminService_ShowPool_FullMethodName,
	pb.AdminService_ShowWorker_FullMethodName,
	pb.AdminService_ListChanges_FullMethodName,
	pb.AdminService_GetSettings_FullMethodName,
	pb.FileService_FindBundle_FullMethodName,
	pb.FileService_FindChunks_FullMethodName,
	pb.FileService_ListCaches_FullMethodName,
	pb.Membership_ListMembers_FullMethodName,
	pb.Membership_GetAutopilot_FullMethodName,
	pb.BackupService_Save_FullMethodName,
}

func describeMethods(files ...protoreflect.FileDescriptor) map[string]*method {
	all := map[string]*method{}
	for _, file := range files {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				all["/"+string(service.FullName())+"/"+string(m.Name())] = &method{
					desc: grpc.StreamDesc{ClientStreams: m.IsStreamingClient(), ServerStreams: m.IsStreamingServer()},
					in:   messageType(m.Input()), out: messageType(m.Output()),
				}
			}
		}
	}
	for _, name := range localMethods {
		all[name].local = true
	}
	for _, name := range readMethods {
		all[name].read = true
	}
	for _, name := range yieldMethods {
		all[name].yield = true
	}
	return all
}

func (m *method) newIn() proto.Message  { return m.in.New().Interface() }
func (m *method) newOut() proto.Message { return m.out.New().Interface() }

// isServedLocally reports whether the node that was asked answers this request itself.
func (m *method) isServedLocally(req any) bool {
	if m.local {
		return true
	}
	if list, ok := req.(*pb.ListJobsRequest); ok && list.Unrunnable { // only the leader knows which jobs are unrunnable
		return false
	}
	s, ok := req.(interface{ GetStale() bool })
	return ok && s.GetStale()
}

func messageType(d protoreflect.MessageDescriptor) protoreflect.MessageType {
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil { // the generated code registers every message
		panic("api: " + err.Error())
	}
	return t
}
