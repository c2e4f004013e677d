module github.com/quorate/quorate/chaos/checks/apicheck

go 1.26.0

require github.com/quorate/quorate v0.0.0

require github.com/klauspost/compress v1.21.0 // indirect

require (
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
	golang.org/x/tools v0.54.0 // indirect
)

replace github.com/quorate/quorate => ../../..
