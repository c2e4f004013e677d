package sites

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/chaos/internal/driver"
	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
)

// verifyLedgers checks the audit logs of the hub and of every site.
func verifyLedgers(t *trial) {
	clusters := []*proc.Cluster{t.hub.cluster}
	for _, s := range t.sites {
		clusters = append(clusters, s.device)
	}
	var records uint64
	for _, c := range clusters {
		t.do("verify the ledgers of "+c.Name(), func(ctx context.Context) error {
			ledgers, err := driver.VerifyLedgers(ctx, wireClients(c), driver.Timeout)
			if err != nil {
				return err
			}
			if !ledgers.Valid() || !ledgers.Equal() {
				return fmt.Errorf("they differ or are damaged: %+v", ledgers)
			}
			records += ledgers.Records()
			return nil
		})
	}
	t.note = fmt.Sprintf("%d records in %d clusters", records, len(clusters))
}

func wireClients(c *proc.Cluster) (nodes []wire.Client) {
	for _, n := range c.Nodes() {
		web, base := n.Prober()
		nodes = append(nodes, wire.Client{Base: base, HTTP: web})
	}
	return nodes
}
