configure_file(source_dir.cc.in source_dir.cc @ONLY)
add_library(test_support STATIC ${CMAKE_CURRENT_BINARY_DIR}/source_dir.cc)
target_include_directories(test_support PUBLIC .)
