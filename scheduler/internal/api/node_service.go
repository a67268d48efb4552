package api

import (
	"context"

	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// nodeService is the service that nodes offer each other, apart from membership.
type nodeService struct {
	Logs
	*common
}

// MissingPieces implements pb.NodeServiceServer.
func (n nodeService) MissingPieces(ctx context.Context, req *pb.MissingPiecesRequest) (*pb.MissingPiecesReply, error) {
	return n.Files.MissingPieces(ctx, req)
}

// WorkerPage implements pb.NodeServiceServer.
func (n nodeService) WorkerPage(ctx context.Context, req *pb.WorkerPageRequest) (*pb.WorkerPageReply, error) {
	text, err := n.Leader.Page(ctx, req.Pool, req.Worker, req.Page)
	return &pb.WorkerPageReply{Gzip: text}, err
}

// Page fetches a page of a worker's metrics, gzipped, from the leader.
func (s *Server) Page(ctx context.Context, pool, worker, page string) ([]byte, error) {
	if s.Forwarder.Leads() {
		return s.Leader.Page(ctx, pool, worker, page)
	}
	leader, ok := s.Forwarder.Leader()
	if !ok || leader.Name == s.Name {
		return nil, raftnode.ErrNotLeader
	}
	conn, err := s.Forwarder.Peers.Conn(string(leader.ID))
	if err != nil {
		return nil, err
	}
	reply, err := pb.NewNodeServiceClient(conn).WorkerPage(ctx, &pb.WorkerPageRequest{Pool: pool, Worker: worker, Page: page})
	if err != nil {
		return nil, status.Errorf(status.Code(err), "ask the leader, node %s: %s", leader.Name, status.Convert(err).Message())
	}
	return reply.Gzip, nil
}
