package raftstore

import pb "go.etcd.io/raft/v3/raftpb"

// Expediter is a Transport with a priority lane. It receives all raft messages except appends through SendUrgent, so
// that heartbeats, votes and responses never wait behind entries.
type Expediter interface {
	// SendUrgent is like Send, but the message may overtake earlier ones.
	SendUrgent(to uint64, shard uint32, msg []byte)
}

// sendEncoded passes a marshalled message to the transport.
func (s *shard) sendEncoded(m *pb.Message, b []byte) {
	if x, ok := s.env.cfg.Transport.(Expediter); ok && m.GetType() != pb.MsgApp {
		x.SendUrgent(m.GetTo(), s.id, b)
		return
	}
	s.env.cfg.Transport.Send(m.GetTo(), s.id, b)
}

// defaultHeartbeatTicks is the default of Config.HeartbeatTicks.
const defaultHeartbeatTicks = 3

// raftHeartbeatTicks returns how often raft creates heartbeats. The store sends only the newest one on each
// common tick (announce.go), so the interval can change while raft runs.
func (c *Config) raftHeartbeatTicks() int { return min(c.HeartbeatTicks, defaultHeartbeatTicks) }

// heartbeatTicks returns the current interval between common ticks.
func (c *Config) heartbeatTicks() int {
	if c.PeerHeartbeat == nil {
		return c.HeartbeatTicks
	}
	return min(c.HeartbeatTicks, max(int(c.PeerHeartbeat()/c.TickInterval), c.raftHeartbeatTicks()))
}
