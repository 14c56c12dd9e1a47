// A Spark application that runs one job for each line of its input: it counts as many elements as the line says.
import java.util.Collections;
import java.util.Scanner;
import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaSparkContext;

public class SparkJobs {
    public static void main(String[] masters) {
        try (JavaSparkContext spark = new JavaSparkContext(masters[0], "jobs", new SparkConf())) {
            System.out.println("Spark " + spark.version());
            for (Scanner input = new Scanner(System.in); input.hasNextInt(); ) {
                System.out.println("counted " + spark.parallelize(Collections.nCopies(input.nextInt(), 1)).count() + ".");
            }
        }
    }
}
