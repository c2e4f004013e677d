package ops

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
)

// Backend is the interface between a node and its API servers. Every error is or wraps an
// *api.Error.
type Backend interface {
	Submit(ctx context.Context, specs []api.TaskSpec, by string) ([]api.SubmitVerdict, error)
	Task(ctx context.Context, id string, wait time.Duration) (api.Task, error)
	Follow(ctx context.Context, id string, seen api.Task, wait time.Duration) (api.Task, error)
	Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error)
	Why(ctx context.Context, id string) (api.Why, error)
	AppendLog(ctx context.Context, id string, p api.LogPiece) (api.LogKept, error)
	Log(ctx context.Context, id, after string, wait time.Duration) (api.TaskLog, error)
	Cancel(ctx context.Context, id, by, reason string) (api.Task, error)
	CancelTree(ctx context.Context, id, by, reason string) (api.Cancelled, error)
	CancelSession(ctx context.Context, session string, r api.SessionCancel) (api.Cancelled, error)
	Erase(ctx context.Context, id, by, reason string) (api.Task, error)
	Retry(ctx context.Context, id, by string) (api.Task, error)
	Declare(ctx context.Context, list []api.ActionRequest, by string) ([]api.ActionVerdict, error)
	Approve(ctx context.Context, id string, j api.Judgement) (api.Task, error)
	Reject(ctx context.Context, id string, j api.Judgement) (api.Task, error)
	Resolve(ctx context.Context, id string, r api.Resolution) (api.Task, error)
	Rollback(ctx context.Context, id, by, reason string) (api.Task, error)
	RollbackSession(ctx context.Context, session string, r api.SessionRollback) (api.Task, error)
	Save(ctx context.Context, id string, s api.SaveRequest, snapshot bool) (api.Task, error)
	Lease(ctx context.Context, req api.LeaseRequest) (api.Leases, error)
	Start(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	Renew(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	Progress(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	Settle(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error)
	Register(ctx context.Context, m api.Manifest) (api.Agent, error)
	Heartbeat(ctx context.Context, id string, h api.Heartbeat) (api.HeartbeatAck, error)
	Agent(ctx context.Context, id string) (api.Agent, error)
	Agents(ctx context.Context, f api.AgentFilter) (api.AgentPage, error)
	Overview(ctx context.Context) (api.Overview, error)
	Trust(ctx context.Context, id string) (api.Trust, error)
	Trusts(ctx context.Context, f api.TrustFilter) (api.TrustPage, error)
	TrustHistory(ctx context.Context, id string) (api.TrustHistory, error)
	Autonomy(ctx context.Context, fleet string) (api.Autonomy, error)
	SetAutonomy(ctx context.Context, a api.Autonomy) (api.Autonomy, error)
	RemoveAutonomy(ctx context.Context, fleet, by string) error
	Certify(ctx context.Context, in api.CertificationRequest) (api.Certificate, error)
	Certificate(ctx context.Context, agentID string) (api.Certificate, error)
	Certificates(ctx context.Context, f api.CertificateFilter) (api.CertificatePage, error)
	Certification(ctx context.Context, agentID string) (api.Certification, error)
	WithdrawCertificate(ctx context.Context, agentID, reason string) error
	FleetCertification(ctx context.Context, fleet string) (api.FleetCertification, error)
	SetFleetCertification(ctx context.Context, in api.FleetCertification) (api.FleetCertification, error)
	RemoveFleetCertification(ctx context.Context, fleet, by string) error
	RateAgent(ctx context.Context, in api.Rating) (api.Trust, error)
	ClaimTrust(ctx context.Context, in api.TrustClaims) (api.Trust, error)
	Deregister(ctx context.Context, id string) error
	Disconnect(ctx context.Context, id string) error
	Offer(ctx context.Context, o api.Offer) (api.Handoff, error)
	Handoff(ctx context.Context, id string, wait time.Duration) (api.Handoff, error)
	Handoffs(ctx context.Context, f api.HandoffFilter) (api.HandoffList, error)
	AcceptHandoff(ctx context.Context, id string, r api.HandoffReply) (api.HandoffTaken, error)
	RefuseHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error)
	WithdrawHandoff(ctx context.Context, id string, r api.HandoffReply) (api.Handoff, error)
	Inbox(ctx context.Context, who, seen string, wait time.Duration) (api.Inbox, error)
	Session(ctx context.Context, agentID string, held []api.Held, send func(api.SessionEvent) error) error
	Audit(ctx context.Context, f api.AuditFilter) (api.RecordPage, error)
	ExportAudit(ctx context.Context, f api.AuditFilter, fn func(api.Record) error) error
	PutPack(ctx context.Context, in api.PackText) (api.RulePack, error)
	Packs(ctx context.Context) (api.PackPage, error)
	Pack(ctx context.Context, name string) (api.RulePack, error)
	RemovePack(ctx context.Context, name, by string) error
	BindFleet(ctx context.Context, in api.FleetPacks) (api.FleetPacks, error)
	ValidateCompliance(ctx context.Context, in api.ComplianceRequest) (api.ComplianceDecision, error)
	Retentions(ctx context.Context) (api.RetentionPage, error)
	SetRetention(ctx context.Context, in api.Retention) (api.Retention, error)
	RemoveRetention(ctx context.Context, fleet, by string) error
	SetRecordRetention(ctx context.Context, in api.RecordRetention) (api.RecordRetention, error)
	RemoveRecordRetention(ctx context.Context, fleet, by string) error
	CreateToken(ctx context.Context, in api.NewToken) (api.Token, error)
	Tokens(ctx context.Context) (api.TokenList, error)
	RevokeToken(ctx context.Context, id, by string) error
	PutCredential(ctx context.Context, in api.NewCredential) (api.Credential, error)
	Credentials(ctx context.Context) (api.CredentialList, error)
	Credential(ctx context.Context, name string) (api.Credential, error)
	RemoveCredential(ctx context.Context, name, by string) error
	PutBudget(ctx context.Context, in api.Budget) (api.Budget, error)
	Budgets(ctx context.Context) (api.BudgetList, error)
	RemoveBudget(ctx context.Context, name, by string) error
	Costs(ctx context.Context, f api.CostFilter) (api.CostList, error)
	AddRemoteAgent(ctx context.Context, in api.NewRemoteAgent) (api.RemoteAgent, error)
	PutWebhook(ctx context.Context, in api.NewWebhook) (api.Webhook, error)
	Webhooks(ctx context.Context) (api.WebhookList, error)
	RemoveWebhook(ctx context.Context, name, by string) error
	TestWebhook(ctx context.Context, name string) (api.WebhookTest, error)
	AllowHost(ctx context.Context, host, by string) (api.AllowedHost, error)
	ForbidHost(ctx context.Context, host, by string) error
	SetPush(ctx context.Context, p api.Push) (api.Push, error)
	Pushes(ctx context.Context, task string) ([]api.Push, error)
	RemovePush(ctx context.Context, task, id, by string) error
	RegisterIdentity(ctx context.Context, in api.NewIdentity) (api.Identity, error)
	Identity(ctx context.Context, agentID string) (api.Identity, error)
	VerifySignature(ctx context.Context, in api.SignedMessage) (api.Verification, error)
	RotateIdentity(ctx context.Context, agentID string, in api.KeyChange) (api.Identity, error)
	RevokeIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error)
	SuspendIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error)
	ResumeIdentity(ctx context.Context, agentID string, in api.IdentityChange) (api.Identity, error)
	RegisterEntry(ctx context.Context, in api.NewEntry) (api.Entry, error)
	Entry(ctx context.Context, agentID string) (api.Entry, error)
	Entries(ctx context.Context, f api.EntryFilter) (api.EntryPage, error)
	DeclareCapabilities(ctx context.Context, agentID string, in api.CapabilityChange) (api.Entry, error)
	PermitCapabilities(ctx context.Context, agentID string, in api.CapabilityChange, remove bool) (api.Entry, error)
	RotateKey(ctx context.Context, by string) (api.KeyRotation, error)
	RotateKeyTo(ctx context.Context, key []byte, by string) (api.KeyRotation, error)
	KeyRotation(ctx context.Context) (api.KeyRotation, error)
	InviteNode(ctx context.Context, nodeID, by string) (api.Invitation, error)
	EnrolNode(ctx context.Context) (api.Enrolment, error)
	Reserve(ctx context.Context, list []api.NewReservation, wait time.Duration) ([]api.Reservation, error)
	Reservation(ctx context.Context, id string, wait time.Duration) (api.Reservation, error)
	Reservations(ctx context.Context, f api.ReservationFilter) (api.ReservationPage, error)
	RenewReservation(ctx context.Context, id string, r api.ReservationRenewal) (api.Reservation, error)
	Cutoff(ctx context.Context, s api.CutoffScope) (api.Cutoff, error)
	Release(ctx context.Context, id, by, reason string) error
	ReleaseAll(ctx context.Context, f api.ReservationFilter, by, reason string) (api.Released, error)
	Overrule(ctx context.Context, id, leader string, term uint64, reason string) error
	ReservationRule(ctx context.Context, fleet string) (api.ReservationRule, error)
	SetReservationRule(ctx context.Context, r api.ReservationRule) (api.ReservationRule, error)
	RemoveReservationRule(ctx context.Context, fleet, by string) error
	ReportPitfall(ctx context.Context, in api.NewPitfall) (api.Pitfall, error)
	Pitfalls(ctx context.Context, f api.PitfallFilter) (api.PitfallList, error)
	RemovePitfall(ctx context.Context, id, fleet, by, reason string) error
	SendMessage(ctx context.Context, in api.Envelope) (api.Sent, error)
	Messages(ctx context.Context, f api.MessageFilter) (api.MessageList, error)
	ReadMessages(ctx context.Context, r api.MessagesRead) error
	StandForLeader(ctx context.Context, in api.Candidacy, wait time.Duration) (api.FleetLeader, error)
	FleetHeartbeat(ctx context.Context, fleet, agent string, h api.Heartbeat) (api.FleetHeartbeat, error)
	Resign(ctx context.Context, fleet, agent string) (api.FleetLeader, error)
	FleetLeaders(ctx context.Context, fleet string) (api.FleetLeaders, error)
	Distribute(ctx context.Context, d api.Distribution) (api.Distributed, error)
	Blueprints(ctx context.Context, all bool) (api.BlueprintList, error)
	Blueprint(ctx context.Context, id string) (api.Blueprint, error)
	SubmitBlueprint(ctx context.Context, text, by string) (api.SubmittedBlueprint, error)
	VerifyBlueprint(ctx context.Context, id, system, by string) (api.Blueprint, error)
	RemoveBlueprint(ctx context.Context, id, by string) error
	PutGate(ctx context.Context, in api.NamedGate) (api.NamedGate, error)
	Gates(ctx context.Context) (api.GateList, error)
	RemoveGate(ctx context.Context, name, by string) error
	Archive(ctx context.Context) (api.ArchivePage, error)
	Archived(ctx context.Context) (api.ArchivePage, error)
	Backup(ctx context.Context, shard uint32, w io.Writer) error
	Export(ctx context.Context, sizes map[uint32]uint64, w io.Writer) error
	Checkpoint(ctx context.Context) ([]byte, error)
	AuditKeys(ctx context.Context) (string, error)
	Prove(ctx context.Context, shard uint32, seq, from uint64) (any, error)
	Events(ctx context.Context, q api.EventRequest, ready func(id string), fn func(api.Event) error) error
	LedgerHeads(ctx context.Context) ([]api.LedgerHead, error)
	LedgerHeadsAt(ctx context.Context, sizes map[uint32]uint64) ([]api.LedgerHead, error)
	VerifyLedger(ctx context.Context) (api.LedgerVerification, error)
	Cluster(ctx context.Context) (api.Cluster, error)
	Nodes(ctx context.Context) (api.NodeList, error)
	AddNode(ctx context.Context, nodeID, peerAddr, by string) (api.ClusterNode, error)
	PromoteNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error)
	MaintainNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error)
	DrainNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error)
	RemoveNode(ctx context.Context, nodeID, by string) (api.ClusterNode, error)
	Join(ctx context.Context, j api.JoinRequest) (api.JoinAnswer, error)
	Doctor(ctx context.Context) (api.Doctor, error)
	Ready() error
	Metrics() http.Handler
	Gateway() []string
}
