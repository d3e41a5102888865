queen_add_module(lake
  typed/announcement.cc
  columns.cc
  columns_json.cc
  names.cc
  connect_envelope.cc
  typed/declarations.cc
  typed/inference.cc
  detail/kind.cc
  logical_values.cc
  detail/record_reader.cc
  typed/writer_schema.cc
  detail/record_rules.cc
  detail/zstd_parameters.cc
  jsonl/reader.cc
  jsonl/writer.cc
  typed/conversion.cc
  typed/decimal.cc
  typed/extractor.cc
  typed/ignored_paths.cc
  typed/map_rule.cc
  typed/omitted_keys.cc
  typed/open_decimals.cc
  typed/pointer_set.cc
  typed/schema_misfits.cc
  typed/successors.cc
  typed/survey.cc
  typed/tree_edits.cc
  parquet/bounds.cc
  parquet/footer.cc
  parquet/footer_size.cc
  parquet/group_splice.cc
  parquet/headers.cc
  parquet/leaf_gather.cc
  parquet/page_encodings.cc
  parquet/plain_reader.cc
  parquet/plain_writer.cc
  parquet/reader.cc
  parquet/schema.cc
  parquet/sorted_keys.cc
  parquet/splice.cc
  parquet/statistics.cc
  parquet/writer.cc)
target_link_libraries(queen_lake
  PUBLIC queen_base queen_json
  PRIVATE queen_compression queen_wire Parquet::parquet_shared PkgConfig::icu ZLIB::ZLIB zstd::libzstd)
# For writer_string(). Snappy's output depends on the processor, and Protobuf decodes values for the writers.
target_compile_definitions(queen_lake PRIVATE
  "QUEEN_BUILT_WITH=\"${CMAKE_SYSTEM_PROCESSOR}, parquet ${Parquet_VERSION}, protobuf ${Protobuf_VERSION}, \
snappy ${Snappy_VERSION}\"")
# GCC would copy pairs of words that were just stored with one vector load, which stalls the processor.
target_compile_options(queen_lake PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fno-tree-slp-vectorize>)

if(BUILD_TESTING)
  queen_add_unit_tests(lake
    tests/announcement_test.cc
    tests/bounds_test.cc
    tests/columns_test.cc
    tests/declarations_test.cc
    tests/extractor_test.cc
    tests/handovers_test.cc
    tests/inference_test.cc
    tests/jsonl_writer_test.cc
    tests/kind_test.cc
    tests/message_columns_test.cc
    tests/omitted_keys_test.cc
    tests/open_decimals_test.cc
    tests/page_encodings_test.cc
    tests/parquet_writer_test.cc
    tests/plain_file_test.cc
    tests/record_reader_test.cc
    tests/row_group_test.cc
    tests/schema_misfits_test.cc
    tests/statistics_test.cc
    tests/text_siblings_test.cc
    tests/window_cuts_test.cc
    tests/writer_schema_test.cc)
  target_link_libraries(lake_tests PRIVATE queen_json Parquet::parquet_shared ZLIB::ZLIB zstd::libzstd)
endif()
