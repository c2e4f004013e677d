package durabletest_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
	"github.com/quorate/quorate/node/client/durable/durabletest"
)

// A checkout gives the URLs of its orders to a mock provider.
type checkout struct {
	app  *durable.App
	urls []string
}

func newCheckout(t *testing.T) *checkout {
	app, err := durable.New(durable.Config{Connection: client.Connection{Logger: slog.New(slog.DiscardHandler)}})
	if err != nil {
		t.Fatal(err)
	}
	return &checkout{app: app}
}

// order returns the events up to "paid", and fails at "declined".
func (c *checkout) order(t *testing.T, start func(context.Context, string, string) error) *durabletest.Run[[]string] {
	return durabletest.New(t.Context(), durable.Task(c.app, "place:order", func(ctx context.Context, id string) (read []string, err error) {
		events, err := durable.Callback(ctx, "pay", start, id)
		for err == nil && !slices.Contains(read, "paid") {
			var event string
			event, err = durable.Signal[string](ctx, events)
			read = append(read, event)
			if event == "declined" {
				return nil, client.Permanent(errors.New("declined"))
			}
		}
		return read, err
	}), "o1")
}

func (c *checkout) chargedOrder(t *testing.T, options ...durable.Option) *durabletest.Run[[]string] {
	charge := durable.Effect(c.app, "pay:order", func(_ context.Context, url string) (any, error) {
		c.urls = append(c.urls, url)
		return nil, nil
	}, nil)
	return c.order(t, func(ctx context.Context, url, id string) error {
		_, err := durable.Call(ctx, "charge", charge, url, append(options, durable.Key(id))...)
		return err
	})
}

func expectEvents(t *testing.T, run *durabletest.Run[[]string], want ...string) {
	t.Helper()
	if got, err := run.Result(); err != nil || !slices.Equal(got, want) {
		t.Fatalf("the order has read %q with the error %v, want %q", got, err, want)
	}
}

func expectCallbackError(t *testing.T, run *durabletest.Run[[]string], want string) {
	t.Helper()
	if _, err := run.Result(); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("the order has ended with %v, want %q", err, want)
	}
}

func TestCallbackKeepsItsURLThroughTriesAndAttempts(t *testing.T) {
	c := newCheckout(t)
	run := c.order(t, func(_ context.Context, url, _ string) error {
		c.urls = append(c.urls, url)
		if len(c.urls) < 5 {
			return errors.New("the provider has failed")
		}
		return nil
	})
	expectEvents(t, run.Callback("pay", nil).Callback("pay", "pending").Callback("pay", "pending").Callback("pay", "paid"), "", "pending", "paid")
	if len(c.urls) != 5 || len(slices.Compact(slices.Clone(c.urls))) != 1 {
		t.Errorf("the function got %q, want one URL five times", c.urls)
	}
	expectCallbackError(t, run.Callback("pay", "late"), "the task is completed")
}

func TestUndoneOrderReadsTheSecondAnswer(t *testing.T) {
	c := newCheckout(t)
	void := durable.Task(c.app, "void:order", func(context.Context, string) (any, error) { return nil, nil })
	run := c.chargedOrder(t, durable.UndoWith(void, "o1"))
	expectCallbackError(t, run.Callback("pay", "declined"), "rolled_back")
	if err := run.Retry(""); err != nil {
		t.Fatal(err)
	}
	expectEvents(t, run.Callback("pay", "paid"), "paid")
	if len(c.urls) != 2 || c.urls[0] == c.urls[1] || len(run.UnreadSignals()) > 0 {
		t.Errorf("the jobs got %q, and %v are unread; want two URLs and no unread signal", c.urls, run.UnreadSignals())
	}
}

func TestRetryKeepsTheURLOfAStandingEffect(t *testing.T) {
	c := newCheckout(t)
	run := c.chargedOrder(t)
	expectCallbackError(t, run.Callback("pay", "declined"), "declined")
	if err := run.Retry("pay"); err == nil || !strings.Contains(err.Error(), "has received the URL") || run.State() != "failed" {
		t.Errorf("the retry has returned %v and left the task %s, want a refusal", err, run.State())
	}
}

func TestInvalidPublicURL(t *testing.T) {
	for _, url := range []string{"hooks.example.com", "ftp://a", "https://", "https://a?b=c", "https://a/#b", "https://u:p@a", "https://a b"} {
		if _, err := durable.New(durable.Config{PublicURL: url}); err == nil || !strings.Contains(err.Error(), "PublicURL") {
			t.Errorf("New with %q has returned %v, want an error that names the setting", url, err)
		}
	}
}

func TestAppWithoutCallbacksIgnoresTheVariable(t *testing.T) {
	t.Setenv("QUORATE_PUBLIC_URL", "quorate.example.com")
	if _, err := durable.New(durable.Config{}); err != nil {
		t.Errorf("New has returned %v, want no error", err)
	}
}
