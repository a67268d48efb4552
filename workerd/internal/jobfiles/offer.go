package jobfiles

import (
	"cmp"
	"context"
	"os"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/offers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// Offers returns the directory in which packed artifacts stay until the cluster has their result.
func (m *Manager) Offers() *offers.Dir { return m.offers }

// Offer returns what KeepOffer has kept, or nil. isLate says that the lease ended before the artifacts were stored.
func (a *Attempt) Offer() (o *offers.Offer, isLate bool) {
	if a == nil {
		return nil, false
	}
	return a.offer, a.isOfferLate
}

// MarkOfferLate records that the lease has ended before the artifacts were stored.
func (a *Attempt) MarkOfferLate() { a.isOfferLate = true }

// DropOffer removes the packed artifacts, which must be closed.
func (a *Attempt) DropOffer() {
	a.offer = nil
	_ = a.manager.offers.RemoveFile(a.grant.Proof.GetLease()) // the next start tries again
}

func (a *Attempt) createOfferFile() (*os.File, error) {
	return a.manager.offers.CreateFile(a.grant.Proof.GetLease())
}

// KeepOffer writes down, beside the packed artifacts, what offers.Offer describes.
func (art *Artifacts) KeepOffer(exit, result *pb.Outcome, isDeployment bool) error {
	a := art.attempt
	o := &offers.Offer{
		Cluster: a.grant.Cluster, Job: a.grant.Proof.GetJob(), Lease: a.grant.Proof.GetLease(),
		Exit: exit, Result: result, IsDeployment: isDeployment,
	}
	if content := cmp.Or(art.WithChanges, art.Content); content != nil {
		o.Manifest = content.Manifest
	}
	result.LackedGitObject = a.workspace.HasLackedGitObject()
	a.offer = o // Even if the disk is full, this process can still offer them.
	return a.manager.offers.WriteOffer(o)
}

// StoreOffer stores offered artifacts, with the retries and the errors of Artifacts.Upload.
// ctx must come from Stalls().WatchUpload. The id is empty if there was nothing to store.
func (m *Manager) StoreOffer(ctx context.Context, o *offers.Offer, proof *pb.LeaseProof) (id string, err error) {
	if o.Manifest == nil {
		return "", nil
	}
	err = m.offers.UsePieces(ctx, o, func(content *bundle.Packed) error {
		record, err := m.transfers.Begin(transfer.Grant{Cluster: o.Cluster, Proof: proof}).UploadLateArtifacts(ctx, content)
		id = record.GetId()
		return err
	})
	return id, err
}
