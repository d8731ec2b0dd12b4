module github.com/willow-project/willow/examples/worker

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270102162640-41d3716c0ba3

replace github.com/willow-project/willow/clients/go => ../../clients/go
