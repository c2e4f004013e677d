package metering

import "testing"

func TestBareNameHasThePriceOfTheOwnProvider(t *testing.T) {
	p := NewPrices(Settings{Host: "openrouter.ai", Table: "deepseek/chat=1/1\nopenrouter/deepseek/chat=5/5"})
	for _, name := range []string{"deepseek/chat", "chat"} {
		if got := p.Resolve(name, 0).Rule; got != "openrouter/deepseek/chat=5/5" {
			t.Errorf("%s: %s", name, got)
		}
	}
}
