package node

import "log/slog"

func write(logger *slog.Logger, err error) {
	logger.Warn("number", "layer", 5)
	logger.Warn("nothing", "shard", 1)
	logger.Warn("cause", "layer", "L5", "cause", err.Error())
	logger.With("layer", "coordination").Info("word")
}
