module github.com/quorate/quorate/chaos/checks/apicheck

go 1.27.0

require (
	github.com/quorate/quorate v0.0.0
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
)

require (
	github.com/klauspost/compress v1.21.1 // indirect
	golang.org/x/text v0.45.0 // indirect
	golang.org/x/tools v0.54.0 // indirect
)

replace github.com/quorate/quorate => ../../..
