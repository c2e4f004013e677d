// Package firstrun recognizes a new effect that is verified before its first run, because the cluster has lost history.
// Such an effect is unknown and has an epoch, although it has had no attempt.
package firstrun
