package auth_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// accessRows are the RPCs behind each row of the manual's table.
var accessRows = map[string][]string{
	"submit, cancel": {
		pb.JobService_Submit_FullMethodName, pb.JobService_SubmitStream_FullMethodName, pb.JobService_Cancel_FullMethodName,
	},
	"see jobs, logs and events": {
		pb.JobService_GetJob_FullMethodName, pb.JobService_ListJobs_FullMethodName, pb.JobService_Explain_FullMethodName,
		pb.JobService_Watch_FullMethodName, pb.JobService_ReadLog_FullMethodName, pb.JobService_WatchSettled_FullMethodName,
		pb.JobService_WatchEvents_FullMethodName, pb.JobService_ReportPool_FullMethodName,
	},
	"get into jobs: input, terminals, shells": {pb.ConsoleService_Attach_FullMethodName},

	"upload files": {pb.FileService_BeginUpload_FullMethodName, pb.FileService_PutPiece_FullMethodName, pb.FileService_CommitUpload_FullMethodName,
		pb.FileService_FindChunks_FullMethodName},
	"download files":    {pb.FileService_FindBundle_FullMethodName, pb.FileService_GetPiece_FullMethodName, pb.FileService_SignPiece_FullMethodName},
	"list saved caches": {pb.FileService_ListCaches_FullMethodName},
	"clear caches":      {pb.FileService_ClearCaches_FullMethodName},
	"delete artifacts":  {pb.FileService_DeleteArtifacts_FullMethodName},
	"see pools":         {pb.AdminService_ListPools_FullMethodName, pb.AdminService_GetPool_FullMethodName},
	"see workers, clients, queues, the audit": {
		pb.AdminService_ListWorkers_FullMethodName, pb.AdminService_ListClients_FullMethodName,
		pb.AdminService_ShowWorker_FullMethodName, pb.AdminService_ShowPool_FullMethodName,
		pb.AdminService_ListChanges_FullMethodName,
	},
	"create, change, pause, delete pools; pause, update, forget workers, take jobs off them": {
		pb.AdminService_CreatePool_FullMethodName, pb.AdminService_UpdatePool_FullMethodName,
		pb.AdminService_DeletePool_FullMethodName, pb.AdminService_ForgetWorker_FullMethodName,
		pb.AdminService_PausePool_FullMethodName, pb.AdminService_PauseWorkers_FullMethodName,
		pb.AdminService_EvictJobs_FullMethodName, pb.AdminService_UpdateWorker_FullMethodName,
	},
	"add clients, set their rates, limits and cache groups": {
		pb.AdminService_AddClient_FullMethodName, pb.AdminService_SetClientRate_FullMethodName, pb.AdminService_SetClientLimit_FullMethodName,
		pb.AdminService_SetAllowance_FullMethodName, pb.AdminService_SetCacheGroup_FullMethodName, pb.AdminService_SetCacheReader_FullMethodName,
	},
	"change members, autopilot and gossip keys; set the time and the web URL": {
		pb.Membership_AddMember_FullMethodName, pb.Membership_RemoveMember_FullMethodName, pb.Membership_TransferLeadership_FullMethodName,
		pb.Membership_SetVote_FullMethodName, pb.Membership_SetAutopilot_FullMethodName,
		pb.Membership_ListGossipKeys_FullMethodName, pb.Membership_ChangeGossipKeys_FullMethodName,
		pb.AdminService_SetTime_FullMethodName, pb.AdminService_ChangeSettings_FullMethodName,
	},
	"read the nodes' own logs, collect diagnostics": {pb.Membership_ReadNodeLog_FullMethodName, pb.Membership_Diagnose_FullMethodName},
	"capabilities: create, list, revoke; remove clients; share their jobs": {
		pb.AdminService_CreateCapability_FullMethodName, pb.AdminService_ListCapabilities_FullMethodName,
		pb.AdminService_SetIssuerKeys_FullMethodName, pb.AdminService_ExpireCapability_FullMethodName,
		pb.AdminService_RevokeCapability_FullMethodName, pb.AdminService_RemoveClient_FullMethodName, pb.AdminService_ShareJobs_FullMethodName,
	},
	"save snapshots":    {pb.BackupService_Save_FullMethodName, pb.BackupService_Note_FullMethodName, pb.BackupService_ReportAgent_FullMethodName},
	"restore snapshots": {pb.BackupService_Restore_FullMethodName},
	"run builds, send their logs": {pb.WorkerService_Session_FullMethodName, pb.WorkerService_ShipLogs_FullMethodName, pb.ConsoleService_Answer_FullMethodName,
		pb.WorkerService_AwaitTakeover_FullMethodName},
	"status of nodes": {pb.Membership_Status_FullMethodName, pb.Membership_ListMembers_FullMethodName,
		pb.Membership_GetAutopilot_FullMethodName, pb.AdminService_GetSettings_FullMethodName},
}

// The manual's table of permissions must match what the nodes enforce. A cell is empty if and only
// if every RPC of its row is refused to its column's kind of capability. Every RPC that any
// capability may call is in some row.
func TestManualHasWhoMayDoWhat(t *testing.T) {
	columns := []auth.Kind{auth.Admin, auth.Operator, auth.Worker, auth.Submit, auth.Read, auth.Backup}
	told := map[string]auth.Kind{}
	rows := 0
	page, err := os.ReadFile("../../../docs/security.md")
	testenv.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Who may do what\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		cells := strings.Split(strings.TrimSpace(line), "|")
		if len(cells) != len(columns)+3 || strings.HasPrefix(cells[1], "---") {
			continue
		}
		title := strings.TrimSpace(cells[1])
		if title == "" {
			for i, kind := range columns {
				name, _, _ := strings.Cut(strings.TrimSpace(cells[i+2]), " ")
				if want, _, _ := strings.Cut(kind.String(), "-"); name != want {
					t.Errorf("column %d is for %q, want %q", i+1, name, want)
				}
			}
			continue
		}
		rows++
		methods, ok := accessRows[title]
		if !ok {
			t.Errorf("row %q: this test does not know what is behind it", title)
		}
		var may auth.Kind
		for i, kind := range columns {
			if strings.TrimSpace(cells[i+2]) != "" {
				may |= kind
			}
		}
		for _, m := range methods {
			told[m] = may
		}
	}
	if rows != len(accessRows) {
		t.Errorf("the table has %d rows, want %d", rows, len(accessRows))
	}
	for method, may := range auth.Table() {
		may &^= auth.Node | auth.Anonymous
		if may != told[method] {
			t.Errorf("%s is for %v; the manual says %v", method, may, told[method])
		}
	}
	if !slices.Equal(columns, auth.Kinds()[:len(columns)]) {
		t.Errorf("the kinds are %v", auth.Kinds())
	}
}
