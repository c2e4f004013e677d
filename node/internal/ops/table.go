package ops

// Table returns all operations, bound to b, in documentation order.
func Table(b Backend) []Operation {
	var all []Operation
	for _, part := range [][]Operation{
		taskTable(b),
		actionTable(b),
		agentTable(b),
		handoffTable(b),
		reservationTable(b),
		pitfallTable(b),
		messageTable(b),
		coordinationTable(b),
		auditTable(b),
		clusterTable(b),
		ruleTable(b),
		gateTable(b),
		layerTable(b),
		blueprintTable(b),
		retentionTable(b),
		autonomyTable(b),
		tokenTable(b),
		credentialTable(b),
		budgetTable(b),
		webhookTable(b),
		identityTable(b),
		registryTable(b),
		certificationTable(b),
	} {
		all = append(all, part...)
	}
	return all
}
