package streaming

import (
	"github.com/quorate/quorate/node/api"
	pb "github.com/quorate/quorate/node/api/quoratev1"
)

func helloOf(h *pb.Hello) api.WorkHello {
	return api.WorkHello{AgentID: h.AgentId, Manifest: h.Manifest, Digest: h.ManifestDigest, Resume: h.ResumeToken, Held: heldOf(h.Held)}
}

func heldOf(list []*pb.Claim) []api.Held {
	out := make([]api.Held, len(list))
	for i, c := range list {
		out[i] = api.Held{TaskID: c.TaskId, Epoch: c.Epoch}
	}
	return out
}

func revokedOf(list []api.SessionEvent) []*pb.Revoked {
	out := make([]*pb.Revoked, len(list))
	for i, ev := range list {
		out[i] = &pb.Revoked{TaskId: ev.TaskID, Epoch: ev.Epoch, Reason: ev.Reason}
	}
	return out
}
