package ledger

// commands describes each command kind: its constructor, the format that introduced it, and whether
// [Tasks] dispatches it to decideTxn. See docs/contributing.md for how to add a command.
var commands = [256]struct {
	empty func() Command
	since uint8
	txn   bool
}{
	// Tasks
	kindSubmit:   {fresh[Submit], Format1, false},
	kindComplete: {fresh[Complete], Format1, false},
	kindFail:     {fresh[Fail], Format1, false},
	kindExpire:   {fresh[Expire], Format1, false},
	kindDue:      {fresh[Due], Format1, false},
	kindTimeout:  {fresh[Timeout], Format1, false},
	kindCancel:   {fresh[Cancel], Format1, false},
	kindRetry:    {fresh[Retry], Format1, false},
	kindRefused:  {fresh[Refused], Format1, false},

	// Transactions
	kindDeclare:    {fresh[Declare], Format1, true},
	kindLease:      {fresh[Lease], Format1, true},
	kindRelease:    {fresh[Release], Format1, true},
	kindDecide:     {fresh[Decide], Format1, true},
	kindHold:       {fresh[Hold], Format1, true},
	kindResolve:    {fresh[Resolve], Format1, true},
	kindDoubt:      {fresh[Doubt], Format1, true},
	kindAttach:     {fresh[Attach], Format1, true},
	kindRollback:   {fresh[Rollback], Format1, true},
	kindSaga:       {fresh[Saga], Format1, true},
	kindSagaAsk:    {fresh[SagaAsk], Format1, true},
	kindStepEnded:  {fresh[StepEnded], Format1, true},
	kindWatch:      {fresh[Watch], Format1, true},
	kindDependency: {fresh[Dependency], Format1, true},
	kindAck:        {fresh[Ack], Format1, true},
	kindRecall:     {fresh[Recall], Format1, true},
	kindSteal:      {fresh[Steal], Format1, true},
	kindInterrupt:  {fresh[Interrupt], Format2, true},
	kindRestate:    {fresh[Restate], Format2, true},
	kindRuled:      {fresh[Ruled], Format1, true},

	// Attempts
	kindResolveAttempt: {fresh[ResolveAttempt], Format3, true},
	kindEndAttempt:     {fresh[EndAttempt], Format3, true},
	kindPin:            {fresh[Pin], Format3, true},
	kindUnpin:          {fresh[Unpin], Format3, true},
	kindDeclareFormat3: {fresh[Declare], Format3, true},

	// Tombstones
	kindEvictEffects:     {fresh[EvictEffects], Format3, true},
	kindExpireTombstones: {fresh[ExpireTombstones], Format3, true},

	// Handoffs
	kindHandoffOffer:  {fresh[HandoffOffer], Format2, true},
	kindHandoffAccept: {fresh[HandoffAccept], Format2, true},
	kindHandoffAnswer: {fresh[HandoffAnswer], Format2, true},
	// Reservations
	kindReserve:         {fresh[Reserve], Format2, true},
	kindProlong:         {fresh[Prolong], Format2, true},
	kindUnreserve:       {fresh[Unreserve], Format2, true},
	kindReservationsDue: {fresh[ReservationsDue], Format2, true},

	kindPassReservations: {fresh[PassReservations], Format2, true},
	kindConsent:          {fresh[Consent], Format2, true},
	kindDeclareGated:     {fresh[Declare], Format2, true},
	kindJudged:           {fresh[Judged], Format2, true},
	// Messages
	kindMessageSend: {fresh[MessageSend], Format2, true},
	kindMessageRead: {fresh[MessageRead], Format2, true},
	kindMessagesDue: {fresh[MessagesDue], Format2, true},

	// Commands that are safe to deliver late
	kindUnreserveAsOf:       {fresh[UnreserveAsOf], Format3, true},
	kindLeaderResignAsOf:    {fresh[LeaderResignAsOf], Format3, false},
	kindAgentDeregisterAsOf: {fresh[AgentDeregisterAsOf], Format3, false},
	kindLeaderRenew:         {fresh[LeaderRenew], Format3, false},
	kindCutoffPut:           {fresh[CutoffPut], Format3, false},

	// Shard maintenance
	kindAuditFormat:     {fresh[AuditFormat], Format1, false},
	kindFormat:          {fresh[Format], Format1, false},
	kindErase:           {fresh[Erase], Format1, false},
	kindEvict:           {fresh[Evict], Format1, false},
	kindEvictSettled:    {fresh[EvictSettled], Format1, false},
	kindClusterRestored: {fresh[ClusterRestored], Format1, false},

	// The control shard
	kindClusterInit:     {fresh[ClusterInit], Format1, false},
	kindNodeUp:          {fresh[NodeUp], Format1, false},
	kindNodeRemove:      {fresh[NodeRemove], Format1, false},
	kindNodeKey:         {fresh[NodeKey], Format1, false},
	kindAgentRegister:   {fresh[AgentRegister], Format1, false},
	kindAgentState:      {fresh[AgentState], Format1, false},
	kindAgentDeregister: {fresh[AgentDeregister], Format1, false},
	kindPlacementInit:   {fresh[PlacementInit], Format1, false},
	kindNodeAdmit:       {fresh[NodeAdmit], Format1, false},
	kindNodeJoin:        {fresh[NodeJoin], Format1, false},
	kindNodeState:       {fresh[NodeState], Format1, false},
	kindNodeRetire:      {fresh[NodeRetire], Format1, false},
	kindNodeUninvite:    {fresh[NodeUninvite], Format1, false},
	kindFleetRetention:  {fresh[FleetRetention], Format1, false},
	kindFleetRecords:    {fresh[FleetRecords], Format1, false},
	kindPackPut:         {fresh[PackPut], Format1, false},
	kindPackRemove:      {fresh[PackRemove], Format1, false},
	kindFleetBind:       {fresh[FleetBind], Format1, false},
	kindTokenPut:        {fresh[TokenPut], Format2, false},
	kindTokenRemove:     {fresh[TokenRemove], Format2, false},
	kindRekeyBegin:      {fresh[RekeyBegin], Format2, false},
	kindRekeyStep:       {fresh[RekeyStep], Format2, false},

	kindFleetAutonomy:     {fresh[FleetAutonomy], Format2, false},
	kindFleetReservations: {fresh[FleetReservations], Format2, false},
	kindIdentityPut:       {fresh[IdentityPut], Format2, false},
	kindIdentityRotate:    {fresh[IdentityRotate], Format2, false},
	kindIdentityState:     {fresh[IdentityState], Format2, false},
	kindPitfallReport:     {fresh[PitfallReport], Format2, false},
	kindPitfallRemove:     {fresh[PitfallRemove], Format2, false},
	kindLeaderStand:       {fresh[LeaderStand], Format2, false},
	kindLeaderResign:      {fresh[LeaderResign], Format2, false},
	kindLeadersDue:        {fresh[LeadersDue], Format2, false},
	kindAgentPermit:       {fresh[AgentPermit], Format2, false},
	kindAgentOpinion:      {fresh[AgentOpinion], Format2, false},

	kindCertify:        {fresh[Certify], Format2, false},
	kindCertificateEnd: {fresh[CertificateEnd], Format2, false},
	kindFleetDemands:   {fresh[FleetDemands], Format2, false},

	kindCredentialPut:    {fresh[CredentialPut], Format2, false},
	kindCredentialRemove: {fresh[CredentialRemove], Format2, false},
	kindSecretReseal:     {fresh[SecretReseal], Format2, false},
	kindCallsMade:        {fresh[CallsMade], Format2, false},
	kindBudgetPut:        {fresh[BudgetPut], Format2, false},
	kindBudgetRemove:     {fresh[BudgetRemove], Format2, false},
	kindBudgetDraw:       {fresh[BudgetDraw], Format2, false},
	kindOutletPut:        {fresh[OutletPut], Format2, false},
	kindOutletRemove:     {fresh[OutletRemove], Format2, false},
	kindOutletSent:       {fresh[OutletSent], Format2, false},
	kindDocumentPut:      {fresh[DocumentPut], Format2, false},
	kindDocumentRemove:   {fresh[DocumentRemove], Format2, false},
}

// fresh returns a zero command of type T.
func fresh[T any, P interface {
	*T
	Command
}]() Command {
	return P(new(T))
}

// newCommand returns a zero command of kind k, or nil if k is unknown.
func newCommand(k kind) Command {
	if commands[k].empty == nil {
		return nil
	}
	return commands[k].empty()
}
