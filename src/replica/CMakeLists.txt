queen_add_module(replica
  cluster.cc
  local/local_replicator.cc
  log_writer.cc
  membership.cc
  raft/apply_skip.cc
  raft/consensus/consensus.cc
  raft/consensus/input_checks.cc
  raft/consensus/log_index.cc
  raft/consensus/pending_writes.cc
  raft/consensus/raft_core.cc
  raft/leadership.cc
  raft/log/append_stream.cc
  raft/log/entries.cc
  raft/log/entry_cache.cc
  raft/log/raft_log.cc
  raft/members/change_plan.cc
  raft/members/change_requests.cc
  raft/members/change_runner.cc
  raft/members/discovery.cc
  raft/peers/peer_links.cc
  raft/peers/peer_message.cc
  raft/peers/peer_tracker.cc
  raft/preferred_leader.cc
  raft/raft_node.cc
  raft/raft_replicator.cc
  raft/recovery.cc
  raft/snapshot/file_tree.cc
  raft/snapshot/install.cc
  raft/snapshot/receiver.cc
  raft/snapshot/sender.cc
  raft/snapshot/snapshot_format.cc
  raft/snapshot/snapshot_offers.cc
  raft/snapshot/snapshots.cc
  raft/snapshot/staging_writer.cc
  raft/state_files.cc)
target_link_libraries(queen_replica PUBLIC queen_machine queen_peer queen_qlog queen_store PRIVATE queen_json)

# Always from the source tree, so that a build with mutations shares Cargo's output with the others.
queen_add_rust_library(queen_raft_bridge ${PROJECT_SOURCE_DIR}/src/replica/raft/bridge)
target_link_libraries(queen_replica PRIVATE queen_raft_bridge)

if(BUILD_TESTING)
  queen_add_unit_tests(replica
    tests/apply_skip_test.cc
    tests/change_plan_test.cc
    tests/change_runner_test.cc
    tests/consensus_cluster.cc
    tests/consensus_cluster_test.cc
    tests/consensus_random_test.cc
    tests/consensus_test.cc
    tests/local_replicator_test.cc
    tests/peer_message_test.cc
    tests/peer_tracker_test.cc
    tests/preferred_leader_test.cc
    tests/state_files_test.cc
    tests/snapshot_format_test.cc
    tests/snapshot_install_test.cc
    tests/snapshot_offers_test.cc
    tests/snapshot_transfer_test.cc)
endif()
