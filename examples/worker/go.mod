module github.com/willow-project/willow/examples/worker

go 1.26

require github.com/willow-project/willow/clients/go v0.0.0-20270101211957-2ad22a641f91

replace github.com/willow-project/willow/clients/go => ../../clients/go
