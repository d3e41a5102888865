queen_add_module(iceberg
  avro/avro_file.cc
  file_names.cc
  manifest.cc
  manifest_list.cc
  schema.cc
  snapshot_builder.cc
  table_metadata.cc)
target_link_libraries(queen_iceberg
  PUBLIC queen_lake
  PRIVATE queen_compression queen_s3 queen_rust queen_wire)

if(BUILD_TESTING)
  queen_add_unit_tests(iceberg tests/metadata_compressor_test.cc tests/table_test.cc)
endif()
