module github.com/willow-project/willow/examples/worker

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270102040200-199139e06fad

replace github.com/willow-project/willow/clients/go => ../../clients/go
