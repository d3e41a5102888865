queen_add_module(cli_framework
  framework/api_call.cc
  framework/command.cc
  framework/contexts.cc
  framework/http_client.cc
  framework/input.cc
  framework/interrupt.cc
  framework/invocation.cc
  framework/json_view.cc
  framework/login.cc
  framework/output.cc
  framework/progress.cc
  framework/running_members.cc
  framework/table.cc
  framework/user_json.cc
  framework/values.cc
  framework/yaml.cc)
target_compile_definitions(queen_cli_framework PUBLIC QUEEN_VERSION="${PROJECT_VERSION}")
target_link_libraries(queen_cli_framework
  PUBLIC queen_config queen_json
  PRIVATE queen_disk queen_http_client Boost::json indicators::indicators yaml-cpp::yaml-cpp)

# The commands that read or write stored data.
queen_add_module(cli
  backup/archive_reader.cc
  backup/archive_file.cc
  backup/archive_format.cc
  backup/commands.cc
  backup/download.cc
  data/commands.cc
  data/directory.cc
  data/dump.cc
  data/report.cc
  data/verify.cc
  lake/broker_log.cc
  lake/commands.cc
  lake/connection.cc
  lake/maintenance.cc
  lake/report.cc
  lake/restore_broker.cc
  lake/restore_report.cc
  lake/show.cc
  lake/sink.cc)
target_link_libraries(queen_cli
  PUBLIC queen_cli_commands queen_broker queen_config queen_json queen_lake queen_lake_reader queen_lake_restore
    queen_lake_verify queen_s3 queen_sink_format queen_sink_runtime
  PRIVATE PkgConfig::libarchive zstd::libzstd)

# The commands that only call a server.
queen_add_module(cli_commands
  commands/access.cc
  commands/ack_batch.cc
  commands/apply.cc
  commands/bench.cc
  commands/cg.cc
  commands/client_commands.cc
  commands/cluster.cc
  commands/config.cc
  commands/configure.cc
  commands/connector/connector.cc
  commands/connector/document.cc
  commands/connector/http_document.cc
  commands/connector/report.cc
  commands/consume.cc
  commands/controls.cc
  commands/kv.cc
  commands/timer.cc
  commands/login.cc
  commands/login_trust.cc
  commands/messages.cc
  commands/mint_token.cc
  commands/push/batch.cc
  commands/push/ids.cc
  commands/push/push.cc
  commands/push/pusher.cc
  commands/push/record.cc
  commands/queue.cc
  commands/recover.cc
  commands/search.cc
  commands/seek.cc
  commands/status.cc
  commands/tail.cc
  commands/tenant.cc
  lake/latest.cc)
target_link_libraries(queen_cli_commands
  PUBLIC queen_cli_framework
  PRIVATE queen_auth queen_machine $<COMPILE_ONLY:queen_request>)

# The other commands, and the tree of all.
queen_add_module(cli_tree
  commands/command_tree.cc
  commands/completion.cc
  commands/debug.cc
  commands/docs.cc
  commands/doctor/advice.cc
  commands/doctor/bucket.cc
  commands/doctor/doctor.cc
  commands/doctor/node.cc)
target_link_libraries(queen_cli_tree
  PUBLIC queen_cli queen_cli_commands
  PRIVATE queen_auth PkgConfig::libarchive $<COMPILE_ONLY:queen_advice>)

queen_add_module(cli_command_line command_line.cc)
target_link_libraries(queen_cli_command_line PUBLIC queen_cli_framework PRIVATE CLI11::CLI11)

add_executable(queenctl main.cc)
target_link_libraries(queenctl PRIVATE queen_cli_command_line queen_cli_commands)
add_executable(queenctl-full full_main.cc)
target_link_libraries(queenctl-full PRIVATE queen_cli_command_line queen_cli_tree)
add_dependencies(queenctl queenctl-full)
install(TARGETS queenctl queenctl-full)

if(BUILD_TESTING)
  queen_add_unit_tests(cli
    tests/lake_report_test.cc
    tests/lake_settings_test.cc
    tests/lake_show_test.cc)
endif()
