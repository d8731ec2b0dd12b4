module github.com/willow-project/willow/examples/worker

go 1.26

require github.com/willow-project/willow/clients/go v0.3.0

replace github.com/willow-project/willow/clients/go => ../../clients/go
