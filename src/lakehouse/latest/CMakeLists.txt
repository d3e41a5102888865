queen_add_module(latest
  backlog.cc
  decodings.cc
  file_merge.cc
  keeper.cc
  plan.cc
  publish.cc
  refresh.cc
  situation.cc
  sweep.cc
  table_rows.cc
  workspace.cc)
target_link_libraries(queen_latest PUBLIC queen_latest_format queen_table)

if(BUILD_TESTING)
  queen_add_unit_tests(latest tests/plan_test.cc)
endif()
