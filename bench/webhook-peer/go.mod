module queen/bench/webhook-peer

go 1.27.0
