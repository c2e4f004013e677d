package orders

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/durable"
)

const (
	guestbookCapability = "shop:guestbook"
	// purgeRefused is the code with which the cluster names the workflows that owe an undo.
	purgeRefused = "fleet_in_use"
)

// signGuestbook is a keyed handler that publishes a message's text, and appends it to the state.
func signGuestbook(ctx context.Context, entries []string) ([]string, error) {
	entry, err := durable.Signal[string](ctx, chatSignal)
	if err != nil {
		return nil, err
	}
	if err := durable.Publish(ctx, "latest", entry); err != nil {
		return nil, err
	}
	return append(entries, entry), durable.Sleep(ctx, "wait", time.Second)
}

// replaceTenant uses a fleet, purges it, and gives its name to another tenant.
func (s *scenario) replaceTenant(ctx context.Context) error {
	key := api.KeyRef{FleetID: s.name, Capability: guestbookCapability, Key: "lobby"}
	if _, err := s.signAsTenant(ctx, key, "former"); err != nil {
		return err
	}
	var debtor string
	if s.oneIn(2) {
		var err error
		if debtor, err = s.startOpenPurchase(ctx); err != nil {
			return err
		}
	}
	for i := range pick(s.rng, 0, 4) { // most of them stay unread
		if _, err := s.send(ctx, key, fmt.Sprint("unread-", i), "unread"); err != nil {
			return err
		}
	}
	if err := s.purge(ctx, debtor); err != nil {
		return err
	}
	s.main.expect(unpaid)
	if err := s.checkVacant(ctx, key); err != nil {
		return err
	}
	entries, err := s.signAsTenant(ctx, key, "next")
	if err == nil && !slices.Equal(entries, []string{"next"}) {
		s.main.violation("tenant", fmt.Sprintf("gives its next tenant the state %q, want only that tenant's entry", entries))
	}
	return err
}

// signAsTenant creates the fleet, and returns the key's state after one message. All tenants use the same message ID.
func (s *scenario) signAsTenant(ctx context.Context, key api.KeyRef, entry string) (entries []string, err error) {
	if _, err := s.admin.PutFleet(ctx, api.Fleet{FleetID: s.name}); err != nil {
		return nil, err
	}
	message, err := s.send(ctx, key, "first", entry)
	if err != nil {
		return nil, err
	}
	run, err := s.awaitReply(ctx, key, message)
	return historyOf(run.Result), err
}

// startOpenPurchase returns a workflow of the fleet that has paid, and that waits for longer than the run lasts.
func (s *scenario) startOpenPurchase(ctx context.Context) (id string, err error) {
	p := purchase{Payment: payment{Account: s.name}, Nested: s.oneIn(2), Wait: 24 * time.Hour}
	spec := p.spec(s.name)
	spec.FleetID = s.name
	if id, err = s.submit(ctx, spec); err != nil {
		return "", err
	}
	return id, errOf(s.awaitKey(ctx, s.name, p.childKey()))
}

// purge purges the fleet in one command. Only a workflow that owes an undo, the debtor, permits a refusal. The refusal
// must name it, and leave the fleet able to roll it back.
func (s *scenario) purge(ctx context.Context, debtor string) error {
	_, err := s.admin.PurgeFleet(ctx, s.name)
	s.main.note("purge returned %v", err)
	switch {
	case err == nil, codeOf(err) == "resource_not_found": // a repeated request finds no fleet
		return nil
	case codeOf(err) != purgeRefused:
		return fmt.Errorf("purge: %w", err)
	case debtor == "" || !strings.Contains(err.Error(), debtor):
		return fmt.Errorf("a refused purge names no workflow that owes an undo: %w", err)
	}
	if err := s.cancel(ctx, debtor); err != nil {
		return err
	}
	if _, err := s.await(ctx, debtor); err != nil {
		return err
	}
	return s.purge(ctx, "")
}

// checkVacant checks that a purged fleet has no task, and that its key has no state, message or published value.
func (s *scenario) checkVacant(ctx context.Context, key api.KeyRef) error {
	state, err := s.admin.KeyedState(ctx, key)
	if err != nil {
		return err
	}
	published, err := s.admin.KeyedValues(ctx, key, "", 0, 0)
	if err != nil {
		return err
	}
	page, err := s.admin.Tasks(ctx, api.TaskFilter{FleetID: s.name})
	if err != nil {
		return err
	}
	s.all.checks.Checked("tenant")
	if state.StateBytes+state.Unread+len(published.Values)+len(page.Tasks) > 0 {
		s.main.violation("tenant", fmt.Sprintf("keeps the state %s, %d unread messages, the values %s and %d tasks after its purge",
			state.State, state.Unread, published.Values, len(page.Tasks)))
	}
	return nil
}
