queen_add_module(table
  adoption.cc
  glue_api.cc
  glue_publisher.cc
  table_store.cc
  table_writer.cc
  window_files.cc)
target_link_libraries(queen_table PUBLIC queen_sink_runtime PRIVATE queen_latest_format)
