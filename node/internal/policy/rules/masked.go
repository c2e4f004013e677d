package rules

// A tool call's stored input lacks the arguments that its credential masks. The rules need them after the declaration
// too: to name the approvers, before each lease, and for explanations. The action's context therefore holds all
// arguments in encrypted form, where erasure and retention delete them. Invariants:
//
//   - Only the rules and the embedding program's policy receive the decrypted arguments.
//   - No digest in the task or the audit log can confirm a guess of a masked value. An approval binds those values
//     through the action's session ID, which is a MAC of all arguments.

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/policy"
)

// paddingBytes divides the length of encrypted arguments, which would otherwise reveal that of a password.
const paddingBytes = 128

type maskedContext struct {
	Encrypted []byte `json:"encrypted_arguments"`
}

func (n *Rules) argumentCipher(ctx context.Context) (cipher.AEAD, error) {
	ctx, cancel := n.WithCallTimeout(ctx)
	defer cancel()
	key, err := n.DeriveKey(ctx, "masked arguments")
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, problem.Internal(err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// EncryptArguments returns the context for a tool call whose input is masked.
func (n *Rules) EncryptArguments(ctx context.Context, arguments json.RawMessage) (json.RawMessage, error) {
	aead, err := n.argumentCipher(ctx)
	if err != nil {
		return nil, err
	}
	padded := slices.Concat(arguments, bytes.Repeat([]byte(" "), paddingBytes-len(arguments)%paddingBytes))
	return json.Marshal(maskedContext{aead.Seal(nil, nil, padded, nil)})
}

func (n *Rules) decryptArguments(stored json.RawMessage) (json.RawMessage, error) {
	aead, err := n.argumentCipher(n.Ctx)
	if err != nil {
		return nil, err
	}
	var masked maskedContext
	var padded []byte
	if err = json.Unmarshal(stored, &masked); err == nil {
		padded, err = aead.Open(nil, nil, masked.Encrypted, nil)
	}
	if err != nil {
		return nil, problem.Internal(fmt.Errorf("decrypt the arguments of a tool call: %w", err))
	}
	return bytes.TrimSpace(padded), nil
}

// decideUnmasked is decide with the real arguments of a tool call. The evidence for the audit log comes from the
// masked ones.
func (n *Rules) decideUnmasked(in policy.Intent, call task.ToolCall, packs []*compliance.Pack) (decision, *api.Error) {
	if call == task.NoToolCall || len(in.Context) == 0 {
		return n.decide(in, packs)
	}
	arguments, err := n.decryptArguments(in.Context)
	if err != nil {
		return decision{}, problem.From(err)
	}
	in.Context = nil
	unmasked := in
	unmasked.Input = arguments
	d, e := n.decide(unmasked, packs)
	if e != nil || d.packs.Triggered == 0 {
		return d, e
	}
	shown, e := n.evaluate(packs, in)
	d.packs.Seen = shown.Seen
	d.packs.Ticket = shown.Ticket
	d.packs.Supplied = shown.Supplied
	return d, e
}

func toolCallOf(t *task.Task) task.ToolCall {
	if t.Txn == nil {
		return task.NoToolCall
	}
	return t.Txn.Terms.ToolCall
}
