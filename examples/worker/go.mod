module github.com/willow-project/willow/examples/worker

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270108214513-a091ab2ac414

replace github.com/willow-project/willow/clients/go => ../../clients/go
