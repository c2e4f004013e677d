package orders

import (
	"context"
	"encoding/json"
	"time"

	"github.com/quorate/quorate/node/client/durable"
)

// bookingLatency is how long a booking's request is in flight. A refund that does not wait for it arrives first.
const bookingLatency = 4 * bankLatency

// cancelBooking cancels a workflow while the request of a plain step is in flight.
func (s *scenario) cancelBooking(ctx context.Context) error {
	spec := specOf("booking")
	spec.IdempotencyKey = s.name
	spec.Input, _ = json.Marshal(payment{Account: s.name}) // cannot fail
	id, err := s.submit(ctx, spec)
	if err != nil {
		return err
	}
	s.awaited = "the request of the booking " + id
	select {
	case <-s.main.bookingSent:
	case <-ctx.Done():
	}
	if err := s.cancel(ctx, id); err != nil {
		return err
	}
	return s.settlePurchases(ctx, id)
}

// book charges in a plain step, which may run again, so the bank deduplicates its requests.
func (t *till) book(ctx context.Context, p payment) (receipt string, err error) {
	if err := durable.Undo(ctx, "book", t.credit, p); err != nil {
		return "", err
	}
	return durable.Do(ctx, "book", func(context.Context) (string, error) {
		a := t.all.account(p.Account)
		first := !a.booked.Swap(true)
		if first {
			close(a.bookingSent)
		}
		time.Sleep(bookingLatency) // no cancellation recalls a request
		if first {
			a.expectNoRefund()
			a.charge(p.Account)
		}
		return p.Account, nil
	})
}
