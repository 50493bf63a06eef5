module oxetcd/tests/certificates

go 1.26.0
